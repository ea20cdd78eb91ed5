import {
  type CheckpointStore,
  createRing,
  inRange,
  migrate,
  MigrationError,
  type MigrationProgress,
  type Move,
  plan,
} from '@quorate/hash-ring';
import { InvalidOptionError, sleep } from '@quorate/runtime';
import { MalformedBytesError } from '@quorate/runtime/bytes';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

const ring = createRing(['a', 'b', 'c', 'd'], { pointsPerWeight: 10 });
const movement = plan(ring, ring.with({ add: ['e'] }), { replicas: 2 });

class MemoryCheckpoint implements CheckpointStore {
  saved: Uint8Array | undefined;
  saving = 0;
  load(): Uint8Array | undefined {
    return this.saved;
  }
  async save(bytes: Uint8Array): Promise<void> {
    expect(++this.saving).toBe(1);
    await Promise.resolve();
    this.saved = bytes;
    this.saving--;
  }
}

describe('migrate', () => {
  it('runs every move once and reports its progress', async () => {
    const seen: Move[] = [];
    const progress: MigrationProgress[] = [];
    const report = await migrate(movement, (move) => void seen.push(move), {
      onProgress: (step) => progress.push(step),
    });
    expect(report).toEqual({ moved: movement.moves.length, resumed: 0 });
    expect(new Set(seen)).toEqual(new Set(movement.moves));
    expect(seen).toHaveLength(movement.moves.length);
    expect(progress[0]).toEqual({ done: 0, total: movement.moves.length, fraction: 0, move: undefined });
    expect(progress.at(-1)).toMatchObject({ done: movement.moves.length, fraction: 1 });
    const fractions = progress.map(({ fraction }) => fraction);
    expect(fractions).toEqual([...fractions].sort((a, b) => a - b));
    expect(progress.map(({ done }) => done)).toEqual([...Array(movement.moves.length + 1).keys()]);
  });

  it('keeps writes and deletions that overtake their copies, if the higher version wins', async () => {
    const [after, keys] = [ring.with({ add: ['e'] }), Array.from({ length: 300 }, (_, at) => `k${at}`)];
    const stores = new Map(['a', 'b', 'c', 'd', 'e'].map((id) => [id, new Map()]));
    const put = (node, key, entry) => {
      if (entry.version > (stores.get(node).get(key)?.version ?? 0)) stores.get(node).set(key, entry);
    };
    for (const key of keys)
      for (const node of ring.pick(key, 2)) put(node, key, { version: 1, value: 'old' });
    const expected = new Map(keys.map((key) => [key, 'old']));
    let turn = 0;
    await migrate(movement, (move) => {
      const copies = [...stores.get(move.from[0])].filter(([key]) => inRange(move, ring.token(key)));
      for (const [key] of copies) {
        const value = ['old', 'new', undefined][turn++ % 3];
        if (value === 'old') continue;
        expected.set(key, value);
        for (const node of [...ring.pick(key, 2), ...after.pick(key, 2)])
          put(node, key, { version: 2, value });
      }
      for (const [key, entry] of copies) put(move.to, key, entry);
    });
    expect(new Set(expected.values())).toEqual(new Set(['old', 'new', undefined]));
    for (const [key, value] of expected)
      expect(after.pick(key, 2).map((node) => stores.get(node).get(key).value)).toEqual([value, value]);
  });

  it('runs as many moves at a time as `concurrency` says', async () => {
    const runtime = createVirtualRuntime();
    let running = 0;
    let most = 0;
    const done = migrate(
      movement,
      async () => {
        most = Math.max(most, ++running);
        await sleep(runtime, 10);
        running--;
      },
      { concurrency: 3 },
    );
    await runtime.runUntil(() => running === 0 && runtime.pendingTimers === 0);
    await done;
    expect(most).toBe(3);
  });

  it('continues from its checkpoint after a failure, also in another process', async () => {
    const checkpoint = new MemoryCheckpoint();
    const seen: number[] = [];
    const cause = new Error('disk full');
    const failing = migrate(
      movement,
      (_, { index }) => {
        if (seen.length === 5) throw cause;
        seen.push(index);
      },
      { checkpoint, concurrency: 2 },
    );
    await expect(failing).rejects.toMatchObject({ code: 'MIGRATION_FAILED', cause });
    await expect(failing).rejects.toBeInstanceOf(MigrationError);
    const again = plan(ring, ring.with({ add: ['e'] }), { replicas: 2 });
    const report = await migrate(again, (_, { index }) => void seen.push(index), { checkpoint });
    expect(report.resumed).toBe(5);
    expect(report.moved).toBe(movement.moves.length - 5);
    expect([...seen].sort((a, b) => a - b)).toEqual(movement.moves.map((_, index) => index));
    expect(await migrate(again, () => expect.unreachable(), { checkpoint })).toEqual({
      moved: 0,
      resumed: movement.moves.length,
    });
  });

  it('fills a node that joins, leaves and joins again, with checkpoints kept by the checksum of the plan', async () => {
    const stores = new Map(['a', 'b', 'c'].map((id) => [id, new Set<number>()]));
    const tokens = Array.from({ length: 500 }, (_, index) => index * 8_589_934);
    let placement = createRing(['a', 'b']);
    for (const token of tokens) stores.get(placement.pickToken(token, 1)[0] ?? '')?.add(token);
    const checkpoints = new Map<string, Uint8Array>();
    for (const change of [{ add: ['c'] }, { remove: ['c'] }, { add: ['c'] }]) {
      const next = placement.with(change);
      const movement = plan(placement, next);
      const { checksum, releases } = movement;
      await migrate(
        movement,
        ({ start, end, from, to }) => {
          for (const token of stores.get(from[0]) ?? [])
            if (start <= token && token <= end) stores.get(to)?.add(token);
        },
        {
          checkpoint: {
            load: () => checkpoints.get(checksum),
            save: (bytes) => void checkpoints.set(checksum, bytes),
          },
        },
      );
      for (const { node, start, end } of releases)
        for (const token of stores.get(node) ?? [])
          if (start <= token && token <= end) stores.get(node)?.delete(token);
      if (next.node('c') === undefined) stores.get('c')?.clear();
      placement = next;
    }
    for (const token of tokens) expect(stores.get(placement.pickToken(token, 1)[0] ?? '')).toContain(token);
  });

  it('counts nothing as done before its mover resolved', async () => {
    const checkpoint = new MemoryCheckpoint();
    const controller = new AbortController();
    const aborted = migrate(
      movement,
      (_, { signal }) =>
        new Promise((_resolve, reject) => {
          signal.addEventListener('abort', () => reject(new Error('cancelled')));
          controller.abort(new Error('enough'));
        }),
      { checkpoint, signal: controller.signal },
    );
    await expect(aborted).rejects.toThrow('enough');
    expect(checkpoint.saved).toBeUndefined();
  });

  it('rejects with the reason when aborted, before and between moves', async () => {
    const controller = new AbortController();
    let moves = 0;
    const running = migrate(
      movement,
      () => {
        if (++moves === 3) controller.abort(new Error('stop'));
      },
      { signal: controller.signal, concurrency: 1 },
    );
    await expect(running).rejects.toThrow('stop');
    expect(moves).toBe(3);
    await expect(
      migrate(movement, () => expect.unreachable(), { signal: controller.signal }),
    ).rejects.toThrow('stop');
  });

  it('fails when the checkpoint cannot be saved', async () => {
    const checkpoint: CheckpointStore = {
      load: () => undefined,
      save: () => Promise.reject(new Error('no disk')),
    };
    await expect(migrate(movement, () => undefined, { checkpoint })).rejects.toThrow('no disk');
  });

  it('refuses a checkpoint of another plan', async () => {
    const checkpoint = new MemoryCheckpoint();
    await migrate(movement, () => undefined, { checkpoint });
    const other = plan(ring, ring.with({ remove: ['a'] }), { replicas: 2 });
    await expect(migrate(other, () => undefined, { checkpoint })).rejects.toThrow(
      /^MALFORMED_BYTES: a checkpoint of plan [0-9a-f]{16}, not of/,
    );
  });

  describe('with a checkpoint of the first release, which has no epochs', () => {
    // Five moves of `movement` are done.
    const checkpoint = {
      load: () => Buffer.from('011034643838616331313061623338636461101f0054aaacc6', 'hex'),
      save: () => undefined,
    };

    it('resumes the first change of a placement', async () => {
      const seen: number[] = [];
      const report = await migrate(movement, (_, { index }) => void seen.push(index), { checkpoint });
      expect(report).toEqual({ moved: movement.moves.length - 5, resumed: 5 });
      expect(seen[0]).toBe(5);
    });

    it('starts over, and says so, where the node may have joined before', async () => {
      const later = ring.with({ add: ['e'] }).with({ remove: ['e'] });
      const again = plan(later, later.with({ add: ['e'] }), { replicas: 2 });
      expect(await migrate(again, () => undefined, { checkpoint })).toEqual({
        moved: again.moves.length,
        resumed: 0,
        startedOver: true,
      });
    });
  });

  it('refuses a damaged checkpoint and garbage', async () => {
    const checkpoint = new MemoryCheckpoint();
    await migrate(movement, () => undefined, { checkpoint });
    const bytes = checkpoint.saved ?? new Uint8Array();
    for (let at = 0; at < bytes.length; at++) {
      checkpoint.saved = Uint8Array.from(bytes, (byte, index) => (index === at ? byte ^ 1 : byte));
      await expect(migrate(movement, () => undefined, { checkpoint })).rejects.toThrow(MalformedBytesError);
    }
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 60 }), async (garbage) => {
        checkpoint.saved = garbage;
        await expect(migrate(movement, () => undefined, { checkpoint })).rejects.toThrow(MalformedBytesError);
      }),
    );
  });

  it('has nothing to do for an empty plan', async () => {
    const progress: number[] = [];
    const report = await migrate(plan(ring, ring), () => expect.unreachable(), {
      onProgress: ({ fraction }) => progress.push(fraction),
    });
    expect(report).toEqual({ moved: 0, resumed: 0 });
    expect(progress).toEqual([1]);
  });

  it('refuses bad options', async () => {
    await expect(migrate(movement, () => undefined, { concurrency: 0 })).rejects.toThrow(InvalidOptionError);
    await expect(migrate(movement, undefined as never)).rejects.toThrow(InvalidOptionError);
  });
});
