// From the outbox to the publisher: backlogs, latency, and both behind an old snapshot.
import { createRelay } from '@quorate/outbox-and-event-sync';
import { deferred, sleep, systemRuntime } from '@quorate/runtime';
import { pgListener } from '@quorate/sql/pg';
import { endScripts, quantile, reportTable, runScript, until } from '@quorate/testing/bench';
import { openPeers } from './peers.js';
import {
  type Contender,
  db,
  drainRate,
  fill,
  interleaved,
  keyOf,
  logRelay,
  MESSAGES,
  ours,
  pool,
  printRates,
  raw,
  scaled,
  server,
  tableRelay,
  withSlot,
} from './stage.js';

async function backlogRate(contender: Contender, count = MESSAGES): Promise<number> {
  await fill(contender, count);
  return drainRate(contender.consume, count);
}

/** Sends one message at a time, about 10 ms apart, and takes the milliseconds from its commit to its handler. */
async function latencyOf({ send, consume }: Contender): Promise<Record<string, string>> {
  let handled = deferred<number>();
  const stop = await consume(() => handled.resolve(systemRuntime.monotonic()));
  const latencies: number[] = [];
  // The first ten warm up.
  for (let n = -10; n < scaled(200); n++) {
    await sleep(systemRuntime, 5 + systemRuntime.random() * 10);
    handled = deferred();
    await send([keyOf(n)]);
    const committedAt = systemRuntime.monotonic();
    // A handler may run before the client learns of the commit.
    const ms = Math.max(0, (await handled.promise) - committedAt);
    if (n >= 0) latencies.push(ms);
  }
  await stop();
  return { 'p50 ms': quantile(latencies, 0.5).toFixed(1), 'p99 ms': quantile(latencies, 0.99).toFixed(1) };
}

async function notifiedLatency(): Promise<Record<string, string>> {
  await using listener = pgListener(pool);
  return await latencyOf(ours((publish) => createRelay({ db, publish, listener })));
}

export async function drain(): Promise<void> {
  const rates = await interleaved(5, {
    'limit: claim and delete': () => backlogRate(raw),
    relay: () => backlogRate(tableRelay),
    'log relay': () => withSlot(() => backlogRate(logRelay)),
  });
  printRates(`Draining ${MESSAGES} messages`, rates);
}

export async function peers(): Promise<void> {
  await using opened = await openPeers();
  const latencies: Record<string, Record<string, string>> = {
    'relay, listener': await notifiedLatency(),
    'relay, polling': await latencyOf(tableRelay),
    'log relay': await withSlot(() => latencyOf(logRelay)),
  };
  for (const [name, peer] of Object.entries(opened.all)) latencies[name] = await latencyOf(peer);
  reportTable('From commit to handler', latencies);

  const rates: Record<string, number[]> = {};
  for (const [name, contender] of Object.entries({ relay: tableRelay, ...opened.all })) {
    await fill(contender, MESSAGES);
    // Some peers get bad plans without statistics.
    await pool.query('analyze');
    rates[name] = [await drainRate(contender.consume, MESSAGES)];
  }
  printRates(`Draining ${MESSAGES} messages, one round`, rates);
}

export async function processes(): Promise<void> {
  const rates: Record<string, number[]> = {};
  for (const count of [1, 2]) {
    const relays = Array.from({ length: count }, () =>
      runScript(new URL('relay-process.ts', import.meta.url), server.url, undefined),
    );
    const shares = 'select from outbox_partition where owner is not null group by owner having count(*) = $1';
    await until(async () => (await pool.query(shares, [16 / count])).rowCount === count || undefined);
    const consume: Contender['consume'] = (handled) => {
      for (const relay of relays)
        relay.on('message', (length: number) => Array.from({ length }, handled)).send('resume');
      return Promise.resolve(async () => {
        for (const relay of relays) relay.removeAllListeners('message').send('pause');
        await sleep(systemRuntime, 50);
      });
    };
    Object.assign(
      rates,
      await interleaved(5, { [`processes: ${count}`]: () => backlogRate({ ...tableRelay, consume }) }),
    );
    await endScripts();
  }
  printRates('Relays in processes of their own', rates);
}

export async function million(): Promise<void> {
  const rates = await interleaved(3, { [`${MESSAGES} messages`]: () => backlogRate(tableRelay) });
  await fill(tableRelay, MESSAGES);
  await pool.query(`insert into outbox_message (partition, key_hash, id, topic, key, payload, headers)
    select m.* from generate_series(2, 50) as copy, lateral (
      select partition, key_hash, id || copy, topic, key, payload, headers from outbox_message offset 0) as m`);
  await pool.query('checkpoint');
  printRates('A long backlog', {
    ...rates,
    [`${50 * MESSAGES} messages`]: [await drainRate(tableRelay.consume, 50 * MESSAGES)],
  });
}

export async function snapshot(): Promise<void> {
  const rates = { 'no snapshot': await steadyRates() };
  const before = await notifiedLatency();
  await db.transaction(
    async (analyst) => {
      await analyst.query('select count(*) from outbox_message');
      await backlogRate(tableRelay, 10 * MESSAGES);
      await pool.query('analyze outbox_message');
      reportTable(`Behind a snapshot that keeps ${10 * MESSAGES} published messages`, {
        'no snapshot': before,
        snapshot: await notifiedLatency(),
      });
      // A relay that starts passes over all of them at first.
      const starting = [await backlogRate(tableRelay)];
      printRates('Draining', { ...rates, snapshot: await steadyRates(), 'snapshot, new relay': starting });
    },
    { isolation: 'repeatable read' },
  );
}

/** The rates of one relay that pauses while the backlog is filled. */
async function steadyRates(): Promise<number[]> {
  let count = (): void => {};
  await using relay = createRelay({
    db,
    publish(messages) {
      messages.forEach(count);
      return Promise.resolve(messages.map(() => 'published'));
    },
  });
  relay.pause();
  await relay.start();
  const consume: Contender['consume'] = (handled) => {
    count = handled;
    relay.resume();
    return Promise.resolve(() => relay.pause());
  };
  return (await interleaved(5, { rates: () => backlogRate({ ...tableRelay, consume }) })).rates;
}
