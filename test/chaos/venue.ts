// A database under the bank, as a run sees it.
import { audit, countOwed, createTables, rowsAtStake } from './audit.js';
import { type Fact, type Role, trueTimeUs } from './bank/protocol.js';
import type { Engine, PoolMode, Repair } from './engine.js';
import type { Fault } from './plan.js';
import { Site } from './site.js';

export interface Venue extends AsyncDisposable {
  /** The address for a person who looks into a failed run. */
  url(): string;
  urlOf(role: Role): string;
  /** Begins a fault of the database. It may add facts that excuse something. */
  begin(fault: Fault, facts: Fact[]): Promise<Repair>;
  /** The number of events, sagas and tasks that are not finished. */
  countOwed(): Promise<number>;
  /** Returns a sentence for each rule that is broken. */
  audit(facts: readonly Fact[]): Promise<string[]>;
}

/** PostgreSQL or MySQL. The replicas in `pooled` connect through the pooler. */
export async function sqlVenue(engine: Engine, pooled: readonly Role[], mode?: PoolMode): Promise<Venue> {
  const site = await Site.start(engine, mode, pooled.length);
  await createTables(site).catch(async (error: unknown) => {
    await site[Symbol.asyncDispose]();
    throw error;
  });
  return {
    url: () => engine.urlAt(site.primary.port),
    urlOf: (role) => engine.urlAt((pooled.includes(role) ? site.pooler : site.address).port),
    begin: (fault, facts) => begin(site, fault, facts),
    countOwed: () => countOwed(site),
    audit: (facts) => audit(site, facts),
    [Symbol.asyncDispose]: () => site[Symbol.asyncDispose](),
  };
}

async function begin(site: Site, { name, size }: Fault, facts: Fact[]): Promise<Repair> {
  const { engine, primary } = site;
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
      return lag(site, facts);
    case 'pooler-restart':
      return site.pooler.kill();
    case 'few-connections':
      return engine.limitConnections(primary, size);
    case 'slow-commits':
      return engine.slowCommits(primary, await site.standby(), size);
    case 'read-only':
      return engine.makeReadOnly(primary);
    case 'full-disk':
      return engine.fillDisk(primary);
    default:
      throw new Error(`SQL has no fault ${name}`);
  }
}

/** Lets the standby fall behind. The repair promotes it, and notes exactly what that took back. */
async function lag(site: Site, facts: Fact[]): Promise<Repair> {
  const fromUs = trueTimeUs();
  const standby = await site.standby();
  await site.engine.detach(standby);
  return async () => {
    // Nobody learns of a commit after this, so the old primary has all that anybody can have seen.
    site.address.leadTo(undefined);
    const before = await rowsAtStake(site);
    await site.promote(standby);
    const kept = new Set((await rowsAtStake(site)).map((row) => JSON.stringify(row)));
    for (const row of before) if (!kept.has(JSON.stringify(row))) facts.push({ table: 'taken_back', row });
    facts.push({ table: 'loss', row: { from_us: fromUs, to_us: trueTimeUs() } });
    site.reopen();
  };
}
