import { memoryStore, type MultiPrimaryReplicated } from '@quorate/replication-adapters';
import { expect, it } from 'vitest';
import { dataGroup } from './data-group.js';

it('a multi-primary node on a new disk removes what it has shown, even when it is cut off by then', async () => {
  const merge = (all: string[][]) => [...new Set(all.flat())].sort();
  const group = await dataGroup('multi-primary', {
    members: ['a', 'b'],
    options: { merge, movePauseMs: 1_000 },
  });
  const at = (id: string) => group.at(id) as MultiPrimaryReplicated<string[]>;
  const all = (...calls: Promise<unknown>[]) => group.settled(Promise.all(calls));
  const show = (id: string) =>
    all(
      at(id).set('set').values(),
      at(id)
        .map('map')
        .entries()
        .then((fields) => [...fields.keys()]),
      at(id)
        .read('read')
        .then(({ value }) => value),
      at(id)
        .scan({ prefix: 'scanned' })
        .then(({ items }) => items[0]?.value),
    );
  await all(
    at('a').set('set').add(['milk', 'tea']),
    at('a').map('map').set('tea', 1),
    ...['read', 'scanned', 'context'].map((key) => at('a').write(key, ['tea'])),
  );
  const { context } = await group.settled(at('a').read('context'));
  await all(at('a').write('context', ['unseen']));

  await group.restart('b', memoryStore());
  await group.runtime.advance(50);
  expect(await show('b')).toEqual([['milk', 'tea'], ['tea'], ['tea'], ['tea']]);
  await all(at('b').read('context'));
  expect(at('b').status().complete).toBe(false);
  group.isolate('b');
  await all(
    at('b').set('set').delete(['tea']),
    at('b').map('map').delete('tea'),
    at('b').delete('read'),
    at('b').write('scanned', ['milk']),
    at('b').write('context', ['milk'], { context }),
  );
  group.isolate('b', 'restore');
  await group.runtime.advance(30_000);

  for (const id of group.members) expect(await show(id)).toEqual([['milk'], [], undefined, ['milk']]);
  expect(await group.values('context')).toEqual(group.members.map(() => ['milk', 'unseen']));
  for (const id of group.members) await group.stop(id);
});
