// @tier slow
import { gzipSync } from 'node:zlib';
import {
  type Change,
  mergeChanges,
  remoteTarget,
  serveTarget,
  synchronize,
  type SyncTarget,
} from '@quorate/table-sync';
import { seededRandom } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import * as fc from 'fast-check';
import { expect, it } from 'vitest';

/** A target that lists the changes it receives. */
function listTarget(): SyncTarget<unknown> & { readonly changes: Change<unknown>[] } {
  const changes: Change<unknown>[] = [];
  let saved: string | undefined;
  return {
    changes,
    position: () => Promise.resolve(saved),
    receive(_, batch, after) {
      if (after !== saved) return Promise.reject(new Error('overtaken'));
      changes.push(...batch.changes);
      saved = batch.position;
      return Promise.resolve([]);
    },
  };
}

const frame = (json: string): Uint8Array => Buffer.concat([Buffer.of(1), gzipSync(json)]);

it('carries the values of rows as they are, compressed', async () => {
  const target = listTarget();
  const row = {
    at: new Date(5),
    bytes: Buffer.of(0, 255),
    list: ['date', [null, NaN]],
    text: 'ü'.repeat(10_000),
  };
  const changes = [
    { key: 'a', version: 2n ** 62n, row },
    { key: 'b', version: undefined, row: undefined },
  ];
  const remote = remoteTarget((request) => {
    expect(request.length).toBeLessThan(500);
    return serveTarget(target)(request);
  });
  await remote.receive('n', { changes, position: '1' }, undefined);
  expect(target.changes).toStrictEqual(changes);
});

it('reports its rate since the beginning after each batch', async () => {
  const runtime = createVirtualRuntime();
  async function* collect() {
    for (const ms of [100, 400]) {
      await runtime.advance(ms);
      yield { changes: [{ key: 'k', version: ms, row: ms }], position: String(ms) };
    }
  }
  const rates: number[] = [];
  await synchronize<unknown>({
    name: 'n',
    from: { collect },
    to: listTarget(),
    runtime,
    onProgress: ({ perSecond }) => void rates.push(perSecond),
  });
  expect(rates).toEqual([10, 4]);
});

it('brings each batch once and in order while requests and answers are lost or come again, over 100 seeds', async () => {
  const changes = Array.from({ length: 8 }, (_, n) => ({ key: 'k', version: n, row: n }));
  for (let seed = 1; seed <= 100; seed++) {
    const random = seededRandom(seed);
    const target = listTarget();
    const serve = serveTarget(target);
    const sent: Uint8Array[] = [];
    const to = remoteTarget(async (request) => {
      sent.push(request);
      if (random() < 0.2) await serve(sent[Math.floor(random() * sent.length)] ?? request).catch(() => {});
      if (random() < 0.1) throw new Error('lost');
      const answer = await serve(request);
      if (random() < 0.1) throw new Error('lost');
      return answer;
    });
    async function* collect(after = '0') {
      for (const change of changes.slice(Number(after))) {
        // Back pressure: the target has everything before.
        expect(Number((await target.position('n')) ?? 0)).toBe(change.version);
        yield { changes: [change], position: String(change.version + 1) };
      }
    }
    const run = (): Promise<unknown> =>
      synchronize({ name: 'n', from: { collect }, to }).catch((error: unknown) => {
        expect(String(error)).toMatch(/^Error: (lost|overtaken)$/);
        return run();
      });
    await run();
    expect(target.changes, `seed ${seed}`).toEqual(changes);
  }
});

it('reads version 1 of a frame, and refuses other bytes before the target sees them', async () => {
  const target = listTarget();
  const serve = serveTarget(target);
  const request = (change: string): string =>
    `{"name":"n","batch":{"position":"1","changes":["array",${change}]}}`;
  const notChanges = fc.json().filter((json) => !json.includes('"key"') && !json.includes('"name"'));
  await fc.assert(
    fc.property(
      fc.oneof(fc.uint8Array(), notChanges.map(frame), notChanges.map(request).map(frame)),
      async (bytes) => {
        await expect(serve(bytes)).rejects.toMatchObject({ code: 'MALFORMED_FRAME' });
      },
    ),
    { numRuns: 500, examples: [[frame('{"name":"n"}'.padEnd(2 ** 26 + 1))]] },
  );
  await serve(frame(request('{"key":"k","version":["bigint","7"],"row":{"at":["date","5"]}}')));
  expect(target.changes).toEqual([{ key: 'k', version: 7n, row: { at: new Date(5) } }]);
});

it('merging by version ends at the newest change, in any order and with any repetition', async () => {
  await fc.assert(
    fc.property(fc.array(fc.nat(9), { minLength: 1 }), (versions) => {
      const changes = versions.map((version) => ({ key: 'k', version, row: { version } }));
      const { writes } = mergeChanges([], changes);
      expect(writes).toMatchObject([{ row: { version: Math.max(...versions) } }]);
      expect(mergeChanges(writes, changes).writes).toEqual([]);
    }),
  );
});
