// Plays a plan on two PostgreSQL servers. The judge is plain SQL, and shares no code with the copy.
import {
  pgTablesSource,
  remoteTarget,
  serveTarget,
  sqlTables,
  startSync,
  type Sync,
  syncSchema,
  type SyncSource,
} from '@quorate/table-sync';
import { describeError, errorCode, sleep, systemRuntime } from '@quorate/runtime';
import { migrate, type SqlRow } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import type { Instance } from '@quorate/testing';
import pg from 'pg';
import { PINNED, type Plan, type Step } from './sync-plan.js';

export interface Servers {
  readonly source: Instance;
  readonly copy: Instance;
}

/** The tables are checked after each third of it. */
const TIMEOUT_MS = 3_000;
const wait = (ms: number): Promise<void> => sleep(systemRuntime, ms);
/** The server is away, has cut the connection, chose the statement to end a deadlock, or has not freed a slot yet. */
const isPassing = (error: unknown): boolean =>
  !/^(?!08|57|40P01)[0-9P]\w{4}$/.test(errorCode(error) ?? '') ||
  describeError(error).includes('is active for PID');

/** Rows that were read no longer travel as the source's text. */
const withRowsRead = (source: SyncSource<SqlRow>): SyncSource<SqlRow> => ({
  async *collect(...args) {
    for await (const batch of source.collect(...args)) yield { ...batch };
  },
});

class Side {
  readonly pool: pg.Pool;

  constructor(url: string, name: string) {
    this.pool = new pg.Pool({ connectionString: url, max: 3, application_name: name });
    this.pool.on('error', () => {}).on('connect', (client) => client.on('error', () => {}));
  }

  async rows(text: string): Promise<Record<string, string>[]> {
    for (let attempt = 1; ; attempt++) {
      try {
        return [await this.pool.query<Record<string, string>>(text)].flat().at(-1)?.rows ?? [];
      } catch (error) {
        if (!isPassing(error) || attempt === 100) throw error;
        await wait(50);
      }
    }
  }

  checksum(table: string, columns: string, where = 'true'): Promise<unknown> {
    return this.rows(
      `select md5(string_agg(line, '|' order by line)) as sum
      from (select row(${columns})::text as line from ${table} where ${where}) as lines`,
    ).then(([row]) => row?.['sum'], describeError);
  }

  /** Resolves with whether the server accepted it. */
  attempt(text: string): Promise<boolean> {
    return this.rows(text).then(
      () => true,
      (error: unknown) => (isPassing(error) ? Promise.reject(error as Error) : false),
    );
  }
}

class World {
  readonly source: Side;
  readonly copy: Side;
  readonly reports: Error[] = [];
  readonly #target: Side;
  #sync: Sync | undefined;
  #beats = 0;

  constructor(
    private readonly servers: Servers,
    private readonly plan: Plan,
    private readonly patienceMs: number,
  ) {
    this.source = new Side(servers.source.url, 'judge');
    this.copy = new Side(servers.copy.url, 'judge');
    this.#target = new Side(servers.copy.url, 'copy');
  }

  async play(): Promise<void> {
    const { source, copy, plan } = this;
    await this.#dropSlot();
    for (const side of [source, copy])
      await side.rows(`drop publication if exists p; drop schema if exists public, elsewhere cascade; create schema public;
        create table beat (id int primary key); ${plan.schema.join(';')}`);
    for (const statement of plan.source) await source.rows(statement);
    await migrate(pgDatabase(copy.pool), syncSchema);
    await this.#compare();
    for (const { parent, action } of plan.own)
      await copy.rows(`create table own_${parent} (parent int references ${parent} on delete ${action});
        insert into own_${parent} select generate_series(1, ${PINNED})`);
    for (const step of plan.steps) await this.#take(step);
    const last = plan.steps.at(-1);
    await this.#compare(last?.kind === 'provoke' ? last.code : undefined);
  }

  async end(): Promise<void> {
    await this.#stop();
    await Promise.all([this.source, this.copy, this.#target].map(({ pool }) => pool.end()));
  }

  async #take(step: Step): Promise<unknown> {
    const { source, copy } = this;
    switch (step.kind) {
      case 'write':
        for (const statement of step.statements) await source.attempt(statement);
        return;
      case 'provoke':
        return source.attempt(step.statement);
      case 'migrate': {
        // A migration that begins in the copy is tried out on the source first.
        const trial = `do $trial$ begin ${step.statement}; raise sqlstate 'P9999'; exception when sqlstate 'P9999' then end $trial$`;
        if (!(await source.attempt(step.first === 'source' ? step.statement : trial))) return;
        if (step.first === 'copy') await copy.rows(step.statement);
        for (const statement of step.between) await source.attempt(statement);
        await wait(step.pauseMs);
        return (step.first === 'copy' ? source : copy).rows(step.statement);
      }
      case 'constrain': {
        const accepted: string[] = [];
        for (const statement of step.statements)
          if (await source.attempt(statement)) accepted.push(statement);
        await this.#compare();
        for (const statement of accepted) await copy.rows(statement);
        return;
      }
      case 'tamper':
        return copy.attempt(step.statement);
      case 'damage':
        await copy.rows(
          `set local session_replication_role = replica; delete from ${step.table} where id = ${step.id}`,
        );
        await source.rows(`update ${step.table} set id = id where id = ${step.id}`);
        return this.#compare();
      case 'pause':
        return wait(step.ms);
      case 'stop':
        return this.#stop();
      case 'start':
        return this.#start();
      case 'compare':
        return this.#compare();
      case 'lose slot':
        await this.#stop();
        return this.#dropSlot();
      case 'cut':
        return this[step.side].rows(
          `select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'copy'`,
        );
      case 'kill':
        await this.servers[step.side].kill();
        return this.servers[step.side].restart();
    }
  }

  #start(): Sync {
    const onError = (error: Error): void => void this.reports.push(error);
    const config = {
      connectionString: this.servers.source.url,
      replication: 'database',
      application_name: 'copy',
    };
    const { maxChanges, compare, route } = this.plan;
    const connect = (): pg.Client => new pg.Client(config);
    const from = pgTablesSource({
      connect,
      slot: 'fuzz',
      publication: 'p',
      timeoutMs: TIMEOUT_MS,
      maxChanges,
      compare,
      onError,
    });
    const to = sqlTables({ db: pgDatabase(this.#target.pool) });
    return (this.#sync ??= startSync({
      name: 'fuzz',
      from: route === 'read' ? withRowsRead(from) : from,
      to: route === 'remote' ? remoteTarget(serveTarget(to)) : to,
      onError,
    }));
  }

  async #stop(): Promise<void> {
    await this.#sync?.close({ drainMs: 0 });
    this.#sync = undefined;
  }

  async #dropSlot(): Promise<void> {
    await this.source.rows(
      `select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'copy'`,
    );
    await this.source.rows(
      'select pg_drop_replication_slot(slot_name) from pg_replication_slots where not temporary',
    );
  }

  /** Waits until the copy has a new row of `beat` and equals the source, or until the run has stopped with `code`. */
  async #compare(code?: string): Promise<void> {
    const sync = this.#start();
    const beat = ++this.#beats;
    await this.source.rows(`insert into beat values (${beat}) on conflict do nothing`);
    const endsAt = systemRuntime.monotonic() + this.patienceMs;
    for (let pauseMs = 20; ; pauseMs = Math.min(250, pauseMs * 1.5)) {
      await wait(pauseMs);
      const { status, lastError, tables } = sync.health();
      if (code !== undefined && status !== 'working' && errorCode(lastError) === code) break;
      const isLate = systemRuntime.monotonic() > endsAt;
      if (!isLate && (await this.copy.rows(`select from beat where id = ${beat}`)).length === 0) continue;
      const differing = await this.#differingTables();
      if (differing.length === 0) break;
      if (errorCode(lastError) === 'WRITE_REFUSED') await this.#dropUnsatisfiableConstraints();
      if (isLate)
        throw new Error(`${differing.join(', ')} differ; the run is ${status}: ${JSON.stringify(tables)}`);
    }
    for (const { parent } of beat > 1 ? this.plan.own : []) {
      const [{ kept } = {}] = await this.copy.rows(`select count(parent) as kept from own_${parent}`);
      if (Number(kept) !== PINNED) throw new Error(`own_${parent} has ${kept} of its ${PINNED} rows`);
    }
  }

  /** No write can give the copy a row that violates a `not valid` constraint. If it needs one, the operator has to help. */
  async #dropUnsatisfiableConstraints(): Promise<void> {
    const sides = [this.source, this.copy];
    const constraints = await this.source.rows(`select conrelid::regclass as name, conname, attname
      from pg_constraint join pg_attribute on attrelid = conrelid and attnum = conkey[1]
      where contype = 'n' and not convalidated and coninhcount = 0`);
    for (const { name = '', conname, attname } of constraints) {
      const sums = await Promise.all(
        sides.map((side) => side.checksum(name, `${name}.*`, `${attname} is null`)),
      );
      if (sums[0] === sums[1]) continue;
      for (const side of sides) await side.rows(`alter table ${name} drop constraint ${conname}`);
    }
  }

  async #differingTables(): Promise<string[]> {
    const published = await this.source
      .rows(`select tablename as name, array_to_string(attnames, ', ') as columns,
      coalesce(rowfilter, 'true') as filter from pg_publication_tables where pubname = 'p'`);
    const differing: string[] = [];
    for (const { name = '', columns = '', filter } of published) {
      const expected = await this.source.checksum(name, columns, filter);
      if (expected !== (await this.copy.checksum(name, columns))) differing.push(name);
    }
    return differing;
  }
}

export interface Outcome {
  /** Undefined if the copy was right. */
  readonly failure: string | undefined;
  /** The messages that `onError` got. */
  readonly reports: readonly string[];
}

/** Plays a plan in the database `postgres` of both servers, which it empties first. */
export async function play(servers: Servers, plan: Plan, patienceMs: number): Promise<Outcome> {
  const world = new World(servers, plan, patienceMs);
  const failure = await world.play().then(() => undefined, describeError);
  await world.end();
  return { failure, reports: world.reports.map(({ message }) => message) };
}

/** Leaves out ever smaller runs of steps, as long as the plan still fails. */
export async function shrink(plan: Plan, fails: (plan: Plan) => Promise<boolean>): Promise<Plan> {
  let { steps } = plan;
  for (let size = Math.ceil(steps.length / 2); size > 0; size = size === 1 ? 0 : Math.ceil(size / 2))
    for (let from = 0; from < steps.length;) {
      const fewer = steps.toSpliced(from, size);
      if (await fails({ ...plan, steps: fewer })) steps = fewer;
      else from += size;
    }
  return { ...plan, steps };
}
