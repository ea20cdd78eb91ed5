import type { Entry, SnapshotMeta } from '@quorate/durable-log';
import { EffectBuffer, EntryLog } from '@quorate/replicated-log/core';
import { describe, expect, it } from 'vitest';

const START = { index: 0, term: 0 };

function entry(index: number, bytes = 1): Entry {
  return { index, term: 1, kind: 'command', data: new Uint8Array(bytes) };
}

function start(options: { maxApplyingBytes?: number; savesCommit?: boolean } = {}) {
  const log = new EntryLog(undefined, [], START);
  const effects = new EffectBuffer<string>(log, {
    maxApplyingBytes: 1_000,
    owner: { encodeHardState: () => Uint8Array.of(log.commit) },
    ...options,
  });
  const append = (...entries: Entry[]): void => {
    for (const one of entries) log.append(one);
  };
  return { log, effects, append };
}

describe('EffectBuffer', () => {
  it('hands out entries once, and counts them as stable when their write is durable', () => {
    const { log, effects, append } = start();
    append(entry(1), entry(2));
    const first = effects.take();
    expect(first).toMatchObject({ seq: 1, mustSync: true, persist: { entries: [entry(1), entry(2)] } });
    expect(effects.hasEffects()).toBe(false);
    append(entry(3));
    const second = effects.take();
    expect(second.persist?.entries).toEqual([entry(3)]);
    expect(log.stable).toBe(0);
    effects.persisted(first.seq);
    expect(log.stable).toBe(2);
    effects.persisted(second.seq);
    expect(log.stable).toBe(3);
  });

  it('keeps promises apart from what may go out at once, and calls back only when the state is durable', () => {
    const { effects } = start();
    let isDurable = false;
    effects.send('a', 'now');
    effects.promise('b', 'later');
    effects.saveState();
    effects.whenDurable(() => {
      isDurable = true;
    });
    const { seq, sendNow, sendAfterPersist, persist } = effects.take();
    expect(sendNow).toEqual([{ to: 'a', message: 'now' }]);
    expect(sendAfterPersist).toEqual([{ to: 'b', message: 'later' }]);
    expect(persist?.state).toEqual(Uint8Array.of(0));
    expect(isDurable).toBe(false);
    effects.persisted(seq);
    expect(isDurable).toBe(true);
  });

  it('does not count a write for entries that were replaced while it was under way', () => {
    const { log, effects, append } = start();
    append(entry(1), entry(2), entry(3));
    const { seq } = effects.take();
    effects.truncate(2);
    append({ ...entry(2), term: 2 });
    const next = effects.take();
    expect(next.persist).toMatchObject({ truncateFrom: 2, entries: [{ index: 2, term: 2 }] });
    effects.persisted(seq);
    expect(log.stable).toBe(1);
    effects.persisted(next.seq);
    expect(log.stable).toBe(2);
  });

  it('hands out committed entries within the limit, and the next ones once these are applied', () => {
    const { log, effects, append } = start({ maxApplyingBytes: 100 });
    append(entry(1, 90), entry(2, 90), entry(3, 90));
    log.commit = 3;
    expect(effects.take().committed).toEqual([entry(1, 90)]);
    expect(effects.take().committed).toEqual([entry(2, 90)]);
    expect(effects.hasEffects()).toBe(false);
    effects.applied(1);
    expect(effects.take().committed).toEqual([entry(3, 90)]);
    expect(() => effects.applied(4)).toThrow('index');
  });

  it('waits for a snapshot to be in force before it hands out what follows', () => {
    const { log, effects, append } = start();
    append(entry(1));
    effects.take();
    const meta: SnapshotMeta = { index: 5, term: 1, membership: new Uint8Array() };
    effects.installSnapshot(meta);
    append(entry(6));
    log.commit = 6;
    const taken = effects.take();
    expect(taken).toMatchObject({ installSnapshot: meta, persist: { entries: [entry(6)] }, committed: [] });
    effects.applied(5);
    expect(effects.take().committed).toEqual([entry(6)]);
  });

  it('writes the commit index along with entries where the state holds it, and not for its own sake', () => {
    const { log, effects, append } = start({ savesCommit: true });
    append(entry(1));
    effects.take();
    log.commit = 1;
    expect(effects.take().persist).toBeUndefined();
    append(entry(2));
    expect(effects.take().persist).toMatchObject({ state: Uint8Array.of(1), entries: [entry(2)] });
  });
});
