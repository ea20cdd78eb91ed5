// Each fault, from its beginning to its repair.
import { rowsAtStake } from './audit.js';
import { trueTimeUs } from './bank/protocol.js';
import type { Repair } from './engine.js';
import type { Fleet } from './fleet.js';
import type { Fault } from './plan.js';
import type { Site } from './site.js';
import { pause } from './waiting.js';

export interface World {
  readonly site: Site;
  readonly fleet: Fleet;
  /** The replica's program, on the working tree. */
  readonly program: string;
}

export async function inflict(fault: Fault, world: World): Promise<void> {
  const repair = await begin(fault, world);
  await pause(fault.lastsMs);
  await repair();
}

async function begin({ name, role, size }: Fault, { site, fleet, program }: World): Promise<Repair> {
  const { engine, primary } = site;
  const replica = fleet.of(role);
  switch (name) {
    case 'sync-failover': {
      const standby = await site.standby();
      await engine.makeSynchronous(primary, standby);
      return async () => {
        // For the commits that began before the standby was synchronous.
        await engine.catchUp(primary, standby);
        await site.promote(standby);
        site.reopen();
      };
    }
    case 'async-failover':
      return lag(site, fleet);
    case 'pooler-restart':
      return site.pooler.kill();
    case 'few-connections':
      return engine.limitConnections(primary, size);
    case 'read-only':
      return engine.makeReadOnly(primary);
    case 'full-disk':
      return engine.fillDisk(primary);
    case 'freeze':
      replica.child.kill('SIGSTOP');
      return () => replica.child.kill('SIGCONT');
    case 'wrong-clock':
      fleet.send(replica, { kind: 'clock', offsetMs: size });
      return () => fleet.send(replica, { kind: 'clock', offsetMs: 0 });
    case 'kill':
      await fleet.kill(replica);
      return () => fleet.start(role, program, { isOld: false, retriesStart: true });
  }
}

/** Lets the standby fall behind. The repair promotes it, and notes exactly what that took back. */
async function lag(site: Site, fleet: Fleet): Promise<Repair> {
  const fromUs = trueTimeUs();
  const standby = await site.standby();
  await site.engine.detach(standby);
  return async () => {
    // Nobody learns of a commit after this, so the old primary has all that anybody can have seen.
    site.address.leadTo(undefined);
    const before = await rowsAtStake(site);
    await site.promote(standby);
    const kept = new Set((await rowsAtStake(site)).map((row) => JSON.stringify(row)));
    for (const row of before)
      if (!kept.has(JSON.stringify(row))) fleet.facts.push({ table: 'taken_back', row });
    fleet.facts.push({ table: 'loss', row: { from_us: fromUs, to_us: trueTimeUs() } });
    site.reopen();
  };
}
