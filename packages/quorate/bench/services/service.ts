/** One service of the benchmark. It obeys the commands of its parent. */
import { strict as assert } from 'node:assert';
import { Pool } from 'pg';
import { sleep, systemRuntime } from 'quorate/runtime';
import { CONTENDERS, type Publisher } from './contenders.js';
import type { Command, Event, Load, Site } from './contract.js';

const NOTE = 'x'.repeat(170);
const site = JSON.parse(process.argv[2] ?? '') as Site;
const contender = CONTENDERS[site.contender] ?? assert.fail(`there is no ${site.contender}`);
const pool = new Pool({ connectionString: site.url, idleTimeoutMillis: 0 });

function eventsOf({ from, count, keys, failEvery }: Load, timed: boolean): Event[] {
  return Array.from({ length: count }, (_, at) => from + at).map((n) => ({
    key: `k${n % keys}`,
    payload: { n, note: NOTE, fails: failEvery !== undefined && n % failEvery === 0, timed },
  }));
}

async function obey(publisher: Publisher, command: Command): Promise<number[]> {
  const commits: Promise<number>[] = [];
  if (command === 'resume') publisher.resume();
  else if ('fill' in command) {
    publisher.pause();
    for (const events = eventsOf(command.fill, false); events.length > 0;)
      await publisher.store(events.splice(0, 1_000));
  } else
    for (const event of eventsOf(command.trickle, true)) {
      await sleep(systemRuntime, 2 * command.meanMs * systemRuntime.random());
      commits.push(publisher.store([event]));
    }
  return Promise.all(commits);
}

process.on('disconnect', () => process.exit());
if (site.role === 'subscriber') await contender.subscriber(pool, site);
else {
  const publisher = await contender.publisher(pool, site);
  process.on(
    'message',
    (command: Command) => void obey(publisher, command).then((times) => process.send?.(times)),
  );
}
process.send?.('ready');
