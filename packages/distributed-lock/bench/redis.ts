/**
 * Locks on Redis beside common alternatives, and beside the limit: the two round trips that any lock on one server
 * costs, SET NX PX and a compare-and-delete by EVALSHA, without renewal, fence or queue. The limit runs twice, which
 * shows how exact the measurement is. In between come the commands of `/redis` alone, an EVALSHA and an HDEL: they show
 * the cost of a fence and a queue.
 *
 * Acquire and release in sequence and on 64 keys at once; and the hand-over of one lock to 32 waiters that hold it for
 * 5 ms each. One private server, one run, all in each round. `--quick` for a look.
 */
import { isolated } from '@quorate/testing';
import { ask, endScripts, median, reportTable, separateCpus } from '@quorate/testing/bench';
import { rates, showRates, showSequential, startContenders } from './contenders.js';
// Installs the peers before the contenders load them.
import './peers.js';
import type { HandOver, Queue, RedisContender } from './redis/contender.js';

const quick = process.argv.includes('--quick');
const WIDE = 64;
const WAITERS = 32;
const HOLD_MS = 5;
const RAW: RedisContender = 'raw: SET NX PX, EVALSHA';
const ONLY_TRY: readonly RedisContender[] = [RAW, 'raw, once more', 'the commands of /redis alone'];
const WAIT: readonly RedisContender[] = [
  'quorate /redis',
  'redis-semaphore 6.0',
  'redlock 4.2',
  'redlock 5 beta',
  'quorate /redlock, 3 servers',
  'redlock 4.2, 3 servers',
];

const place = separateCpus();
const servers = await Promise.all([1, 2, 3].map(() => isolated('redis')));
const contenders = await startContenders(
  new URL('redis/contender.ts', import.meta.url),
  [...ONLY_TRY, ...WAIT],
  { ports: servers.map(({ port }) => port) },
  place,
);

await showSequential('acquire and release', contenders, place, 50, quick ? 5 : 60);
showRates(
  `acquire and release, ${String(WIDE)} keys at once`,
  contenders,
  await rates(contenders, { width: WIDE, forMs: 150 }, quick ? 3 : 15),
);

const passes: Record<string, Record<string, string>> = {};
for (const { name, process } of contenders.filter((one) => one.name === RAW || WAIT.includes(one.name))) {
  const all: HandOver[] = [];
  for (let round = 0; round < (quick ? 1 : 3); round++)
    all.push(await ask<HandOver>(process, { round, waiters: WAITERS, holdMs: HOLD_MS } satisfies Queue));
  const of = (field: keyof HandOver): number => median(all.map((one) => one[field]));
  passes[name === RAW ? 'raw: PUBLISH, and it is heard' : name] = {
    'total ms': of('totalMs').toFixed(0),
    'mean gap ms': of('meanGapMs').toFixed(2),
    'longest gap ms': of('maxGapMs').toFixed(2),
    'inversions %': (100 * of('inversions')).toFixed(0),
    commands: of('commands').toFixed(0),
  };
}
reportTable(
  `hand-over to ${String(WAITERS)} waiters of ${String(HOLD_MS)} ms: ${String(WAITERS * HOLD_MS)} ms at best`,
  passes,
);

await endScripts();
await Promise.all(servers.map((one) => one.stop()));
