// npm run fuzz -- topics --database postgres --seconds 30
//
// Three processes on a real server, 10,000 waiting events, and a limit of 50 a second. It fails if any second has more starts.
// The rate that is reached and the latency of another topic depend on the machine, so they are only printed.
import assert from 'node:assert/strict';
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { parseArgs } from 'node:util';
import { createOutbox, createRelay, type OutgoingMessage } from '@quorate/outbox';
import { sleep, systemRuntime } from '@quorate/runtime';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import { pgDatabase } from '@quorate/sql/pg';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { outboxDatabaseOn } from '../integration/support.js';
import { mostInPeriod } from './limits-oracle.js';

const LIMIT = 50;
/** The machine's monotonic clock, which all processes share. */
const nowMs = (): number => Number(process.hrtime.bigint() / 1_000n) / 1_000;

const { values } = parseArgs({
  options: {
    database: { type: 'string', default: 'postgres' },
    seconds: { type: 'string', default: '30' },
    'relay-of': { type: 'string' },
    seed: { type: 'string' },
    runs: { type: 'string' },
  },
});
const dialect = values.database === 'mysql' ? 'mysql' : 'postgres';

async function beRelay(url: string): Promise<void> {
  const db =
    dialect === 'mysql' ? mysqlDatabase(createPool(url)) : pgDatabase(new pg.Pool({ connectionString: url }));
  await createRelay({
    db,
    publish: {
      limited: {
        handle: () => process.send?.({ startedAt: nowMs() }),
        rateLimit: { limit: LIMIT, perMs: 1_000 },
      },
      other: ({ payload }) => process.send?.({ latencyMs: nowMs() - Number(payload) }),
    },
  }).start();
  process.once('disconnect', () => process.exit());
  process.send?.({});
}

async function measure(): Promise<void> {
  await using database = await outboxDatabaseOn(dialect, 16);
  const outbox = createOutbox();
  const publish = (messages: OutgoingMessage[]) =>
    database.db.transaction((tx) => outbox.publish(tx, messages));
  const starts: number[] = [];
  const latencies: number[] = [];
  const relays = [1, 2, 3].map(() =>
    fork(import.meta.filename, ['--database', dialect, '--relay-of', database.url]).on('message', (note) => {
      const { startedAt, latencyMs } = note as { startedAt?: number; latencyMs?: number };
      if (startedAt !== undefined) starts.push(startedAt);
      if (latencyMs !== undefined) latencies.push(latencyMs);
    }),
  );
  async function medianLatencyMs(seconds: number): Promise<number> {
    latencies.length = 0;
    for (const endsAt = nowMs() + 1_000 * seconds; nowMs() < endsAt;) {
      await publish([{ topic: 'other', payload: nowMs() }]);
      await sleep(systemRuntime, 130);
    }
    return Math.round(latencies.toSorted((a, b) => a - b)[latencies.length >> 1] ?? NaN);
  }
  try {
    await Promise.all(relays.map((relay) => once(relay, 'message')));
    // The relays share the partitions within three heartbeats.
    await sleep(systemRuntime, 10_000);
    const idleLatencyMs = await medianLatencyMs(5);
    await publish(Array.from({ length: 10_000 }, (_, payload) => ({ topic: 'limited', payload })));
    const busyLatencyMs = await medianLatencyMs(Number(values.seconds));
    starts.sort((a, b) => a - b);
    const periods = Math.floor((starts.length - 1) / LIMIT);
    const perSecond = (1_000 * periods * LIMIT) / ((starts[periods * LIMIT] ?? NaN) - (starts[0] ?? NaN));
    const most = mostInPeriod(starts, 1_000);
    console.log({ dialect, starts: starts.length, most, perSecond, idleLatencyMs, busyLatencyMs });
    assert.ok(most > 0 && most <= LIMIT, `${String(most)} handlers began in one second`);
  } finally {
    await Promise.all(relays.map((relay) => (relay.kill() ? once(relay, 'exit') : Promise.resolve())));
  }
}

await (values['relay-of'] === undefined ? measure() : beRelay(values['relay-of']));
