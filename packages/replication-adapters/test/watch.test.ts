import { memoryStore } from '@quorate/replication-adapters';
import { describe, expect, it } from 'vitest';
import { dataGroup, MODES } from './data-group.js';

describe.each(MODES)('a watch in the mode %s', (mode) => {
  it('has the changes of its prefix from any node, and goes on behind a token', async () => {
    const { at, settled, runtime, watching } = await dataGroup(mode);
    const change = async (id: string, key: string, value?: number) => {
      await settled(value === undefined ? at(id).delete(key) : at(id).write(key, value));
      await runtime.advance(mode === 'consensus' ? 300 : 20);
    };
    await change('a', 's/before', 0);
    const first = watching('c', { prefix: 's/' });
    await change('a', 's/1', 1);
    await change('a', 'other', 1);
    await change('b', 's/1', 2);
    expect(first.events[0]?.type).toBe('progress');
    expect(first.lines()).toEqual(['s/1=1', 's/1=2']);
    const after = await first.stop();
    await change('a', 's/1');
    await change('c', 's/2', 3);
    const [same, other] = [watching('c', { prefix: 's/', after }), watching('a', { prefix: 's/', after })];
    await runtime.advance(20);
    expect(same.lines()).toEqual(['-s/1', 's/2=3']);
    // Without one order of writes, a place means nothing on another node.
    expect(other.lines()).toEqual(mode === 'primary' || mode === 'consensus' ? same.lines() : ['reset']);
    await settled(at('c').close());
    await settled(same.ended);
  });

  it('says reset for a token of another group, and refuses one of another watch', async () => {
    const [group, other] = [await dataGroup(mode), await dataGroup(mode)];
    const watch = other.watching('a', { prefix: 's/' });
    await other.runtime.advance(300);
    const after = await watch.stop();
    expect(() => group.at('a').watch({ prefix: 't/', after })).toThrow(/INVALID_TOKEN.*another prefix/);
    expect(() => group.at('a').watch({ after: '7.1042' })).toThrow(
      /INVALID_TOKEN.*not the token of an event/,
    );
    await group.settled(group.at('a').write('s/old', 1));
    const foreign = group.watching('a', { prefix: 's/', after });
    await group.runtime.advance(300);
    await group.settled(group.at('a').write('s/new', 1));
    await group.runtime.advance(300);
    expect(foreign.lines()).toEqual(['reset', 's/new=1']);
  });

  it('says reset when a deletion behind its token is forgotten', async () => {
    const keep = { primary: { keepEntries: 2 }, causal: { keepEntries: 2 }, consensus: {} }[mode as string];
    const options = keep ?? { keepDeletionsMs: 1_000, antiEntropyMs: 200 };
    const members = mode === 'consensus' ? ['a'] : ['a', 'b'];
    const { at, settled, runtime, watching } = await dataGroup(mode, { options, members });
    await settled(at('a').write('s/1', 1));
    const [early, live] = [watching('a', { prefix: 's/' }), watching('a', { prefix: 's/' })];
    await runtime.advance(300);
    const after = await early.stop();
    await settled(at('a').delete('s/1'));
    for (let round = 0; round < 40; round++) {
      await settled(at('a').write('other', mode === 'consensus' ? 'x'.repeat(450_000) : round));
      await runtime.advance(100);
    }
    const late = watching('a', { prefix: 's/', after });
    await runtime.advance(300);
    expect([late.lines(), live.lines()]).toEqual([['reset'], ['-s/1']]);
  });
});

it.each(['primary', 'quorum', 'causal'] as const)(
  'goes on behind its token after a restart: %s',
  async (mode) => {
    const { at, settled, runtime, watching, restart, stop } = await dataGroup(mode);
    const watch = watching('c');
    await settled(at('a').write('x', 1));
    await runtime.advance(300);
    const after = await watch.stop();
    await stop('c');
    await settled(at('a').write('y', 2, { timeoutMs: 30_000 }));
    await restart('c');
    const again = watching('c', { after });
    await runtime.advance(20_000);
    expect(again.lines()).toEqual(['y=2']);
    await restart('c', memoryStore());
    const onNewDisk = watching('c', { after });
    await runtime.advance(20_000);
    expect(onNewDisk.lines()[0]).toBe(mode === 'primary' ? 'y=2' : 'reset');
  },
);

it('never shows a write that a fail-over takes back', async () => {
  const { at, settled, runtime, watching, isolate, primary, members } = await dataGroup('primary', {
    options: { ack: 'async' },
  });
  const old = primary();
  const watch = watching(old);
  isolate(old);
  await settled(at(old).write('lost', 1));
  await runtime.advance(10_000);
  await settled(at(members.find((id) => id !== old) ?? '').write('kept', 2));
  isolate(old, 'restore');
  await runtime.advance(10_000);
  expect(watch.lines()).toEqual(['kept=2']);
});

it('gives a quiet prefix a newer token, and begins when it is called', async () => {
  const { at, settled, runtime, watching } = await dataGroup('primary', { members: ['a'] });
  const [quiet, unread] = [watching('a', { prefix: 'quiet/' }), at('a').watch()[Symbol.asyncIterator]()];
  await settled(Promise.all(Array.from({ length: 1_000 }, (_, key) => at('a').write(String(key), 1))));
  await runtime.advance(10);
  expect(quiet.events.map(({ type }) => type)).toEqual(['progress', 'progress']);
  await settled(unread.next());
  expect((await settled(unread.next())).value).toMatchObject({ type: 'write', key: '0' });
});
