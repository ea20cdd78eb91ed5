import { createLocks, type Lease, type Locks } from '@quorate/distributed-lock';
import { once } from '@quorate/distributed-lock/cron';
import { redlockBackend } from '@quorate/distributed-lock/redlock';
import { sleep } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { testSeeds } from '@quorate/simulator';
import { expect, it } from 'vitest';
import { connect, Server } from './redlock-servers.js';

const { from: FIRST, count: SEEDS } = testSeeds(16);
const LEASE_MS = 600;

/** Three or five servers. On a wild network a connection now and then stalls for up to three leases. */
function worldOf(seed: number) {
  const runtime = createVirtualRuntime({ seed });
  const servers = Array.from({ length: seed % 4 < 2 ? 3 : 5 }, () => new Server(runtime));
  const isWild = seed % 2 === 1;
  const codes: unknown[] = [];
  const delayMs = (): number =>
    runtime.random() * (isWild && runtime.random() < 0.02 ? 3 * LEASE_MS : isWild ? 10 : 3);
  const open = (leaseMs: number): Locks => {
    const clients = servers.map((server, at) => connect(runtime, server, at, delayMs));
    const onError = ({ cause }: Error): unknown => codes.push((cause as { code?: string }).code);
    return createLocks(redlockBackend(clients, { runtime }), {
      runtime,
      leaseMs,
      onError,
      backoff: { minMs: 50 },
    });
  };
  const finish = async (work: Promise<unknown>): Promise<void> => {
    let isDone = false;
    const ended = work.finally(() => (isDone = true));
    ended.catch(() => undefined);
    await runtime.runUntil(() => isDone, 3_600_000);
    await ended;
  };
  return { runtime, servers, isWild, codes, open, finish };
}

function expected(error: unknown): undefined {
  if (!['LOCK_TIMEOUT', 'LOCK_BACKEND', 'LOCK_LOST'].includes((error as { code: string }).code)) throw error;
}

/** The servers restart in turn, as the manual says, while locks are kept, contended, and released during their renewal. */
async function restartsInTurn(seed: number): Promise<{ faults: string[]; regained: number }> {
  const { runtime, servers, isWild, open, finish } = worldOf(seed);
  const faults: string[] = [];
  const inside = new Set<Lease>();
  const grants = new Map<string, Lease>();
  /** The owners after whom a conflicting claim was granted. */
  const replaced = new Set<string>();
  const releasing = new Set<string>();
  let regained = 0;
  for (const server of servers) {
    const released = new Set<string>();
    server.onRun = (script, owner, reply) => {
      if (script === 'claim') released.delete(owner);
      if (script === 'release' && releasing.has(owner)) released.add(owner);
      if (script !== 'regain' || reply !== 1) return;
      regained++;
      if (released.has(owner)) faults.push(`${owner} regained a vote after its release`);
      if (replaced.has(owner) && !releasing.has(owner))
        faults.push(`${owner} regained a vote of a lost lock`);
    };
  }
  const enter = (lease: Lease): Lease => {
    for (const other of grants.values()) {
      if (other.key !== lease.key || (other.mode === 'shared' && lease.mode === 'shared')) continue;
      if (inside.has(other) && other.held) faults.push(`${other.owner} and ${lease.owner} hold ${lease.key}`);
      replaced.add(other.owner);
    }
    grants.set(lease.owner, lease);
    inside.add(lease);
    return lease;
  };

  let isOver = false;
  const contend = async (locks: Locks, key: string): Promise<void> => {
    while (!isOver) {
      const handle = runtime.random() < 0.3 ? locks.rw(key).reading : locks.rw(key).writing;
      const lease = await handle.acquire({ waitMs: LEASE_MS }).catch(expected);
      if (lease === undefined) continue;
      enter(lease);
      await sleep(runtime, runtime.random() * LEASE_MS * (runtime.random() < 0.3 ? 2 : 0.2));
      const renewal = lease.extend().catch(expected);
      await sleep(runtime, runtime.random() * 10);
      inside.delete(lease);
      // A holder that has lost its lock may never release it.
      if (lease.held) {
        releasing.add(lease.owner);
        await lease.release().catch(expected);
      }
      await renewal;
    }
  };
  const play = async (): Promise<void> => {
    const [keeper, ...others] = Array.from({ length: 4 }, () => open(LEASE_MS)) as [Locks, ...Locks[]];
    const taken = await Promise.all(
      [keeper.acquire('kept'), keeper.rw('read').read()].map((one) => one.catch(expected)),
    );
    const kept = taken.filter((lease) => lease !== undefined).map(enter);
    const traffic = others.map((locks, at) => contend(locks, at === 0 ? 'kept' : 'contended'));
    for (const server of servers) {
      server.stop();
      await sleep(runtime, LEASE_MS * (1.05 + runtime.random()));
      server.isUp = true;
      await sleep(runtime, LEASE_MS * (isWild ? runtime.random() : 1));
    }
    isOver = true;
    await Promise.all(traffic);
    if (!isWild && kept.filter(({ held }) => held).length !== 2) faults.push('a lock that was kept is lost');
    for (const { owner } of kept) releasing.add(owner);
    await Promise.all([keeper, ...others].map((locks) => locks.close()));
  };
  await finish(play());
  return { faults, regained };
}

/** Three replicas ask for each tick at nearly the same moment, with all servers or without one. */
async function ticks(seed: number): Promise<string[]> {
  const { runtime, servers, isWild, codes, open, finish } = worldOf(seed);
  const faults: string[] = [];
  if (seed % 3 === 0) servers[0]?.stop();
  const replicas = Array.from({ length: 3 }, () => open(30_000));
  const play = async (): Promise<void> => {
    for (let tick = 0; tick < 10; tick++) {
      let [runs, rejections] = [0, 0];
      codes.length = 0;
      const ask = async (locks: Locks): Promise<void> => {
        await sleep(runtime, runtime.random() * 2);
        await once(locks, `tick-${tick}`, () => ++runs).catch((error: unknown) => {
          expected(error);
          rejections++;
        });
      };
      await Promise.all(replicas.map(ask));
      const isTold = rejections > 0 || codes.includes('QUORATE_LOCK_TIED');
      if (runs > 1 || (runs === 0 && !(isWild && isTold))) faults.push(`tick ${tick} ran ${runs} times`);
    }
    await Promise.all(replicas.map((locks) => locks.close()));
  };
  await finish(play());
  return faults;
}

const replay = (seed: number): string =>
  `replay: SEED=${seed} npm test -- packages/distributed-lock/test/simulation/redlock.test.ts`;

it('held locks outlive restarts in turn, and no lock that was lost or released regains a vote', async () => {
  let regained = 0;
  for (let seed = FIRST; seed < FIRST + SEEDS; seed++) {
    const outcome = await restartsInTurn(seed);
    expect(outcome.faults, replay(seed)).toEqual([]);
    regained += outcome.regained;
  }
  expect(regained).toBeGreaterThan(SEEDS);
});

it('a tick runs once in spite of tied votes, and never runs nowhere in silence', async () => {
  for (let seed = FIRST; seed < FIRST + SEEDS; seed++) expect(await ticks(seed), replay(seed)).toEqual([]);
});
