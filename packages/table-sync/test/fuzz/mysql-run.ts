// Plays one seed of `npm run fuzz -- mysql-copies`: writers, a copy that follows them, its mishaps, and a judge who watches it.
//
// The statements of a seed are always the same, but their timing is not. To make commits land at the places that matter, a
// writer waits for its turn, and the relay gives it one while it holds back a statement of the copy.
import { syncSchema } from '@quorate/table-sync';
import { deferred, describeError, errorCode, sleep, systemRuntime } from '@quorate/runtime';
import { SerialQueue, withDeadline } from '@quorate/runtime/internal';
import { migrate, mysqlErrorNumber } from '@quorate/sql';
import { type Instance, isolated, withLogin } from '@quorate/testing';
import { type Follower, openCopy, type Request, startFollower } from './mysql-follower.js';
import { differences, judge, type Sighting, type State } from './mysql-oracle.js';
import { hidesCascades, needsCleaning, type Plan } from './mysql-plan.js';
import {
  copySchemaSql,
  Dice,
  dump,
  ELSEWHERE,
  type Flavour,
  pathOf,
  SOURCE,
  type Table,
  tablesOf,
} from './mysql-schema.js';
import { openSession, type Session } from './mysql-session.js';
import { type Stage, Writer } from './mysql-writer.js';

/** Seeds share these servers, one seed at a time. */
export interface Servers extends AsyncDisposable {
  readonly source: Instance;
  readonly mysql: Instance;
  readonly postgres: Instance;
  readonly flavour: 'mysql' | 'mariadb';
}

export interface PlayOptions {
  /** The time that the copy has to show a state. */
  readonly patienceMs: number;
  /** Adds the copy's own statements to the journal. */
  readonly traces?: boolean;
}

export interface Outcome {
  /** Undefined if the copy was right. Otherwise the plan, the journal and the fault. */
  readonly failure: string | undefined;
  /** The states that the writers committed, and the different ones that were seen in the copy. */
  readonly states: number;
  readonly sightings: number;
  /** The errors that `onError` got. */
  readonly reports: readonly Error[];
}

const POLL_MS = 25;
/** MySQL refuses a purge while another writer's migration runs. */
const PURGE_MEETS_MIGRATION = 4085;
/** The longest wait of a writer for its turn, and of a statement of the copy for a writer. */
const [TURN_MS, HOLD_MS] = [200, 40];
/** A copy that has sent nothing for this long gives no turns, because it waits for a change. */
const IDLE_MS = 15;
const wait = (ms: number): Promise<void> => sleep(systemRuntime, ms);
const at = (url: string, parts: Partial<URL>): string => Object.assign(new URL(url), parts).href;
export const isOutdated = (error: Error): boolean =>
  [error, error.cause].some((one) => errorCode(one) === 'COPY_OUTDATED');

/** The source is MariaDB, or the server that `MYSQLD` names, with its defaults and what a log of rows needs beyond them. */
export async function startServers({ gtids = false } = {}): Promise<Servers> {
  const [mysql, postgres] = await Promise.all([isolated('mysql'), isolated('postgres', {})]);
  const flavour = /mariadb/i.test(mysql.version) ? 'mariadb' : 'mysql';
  const settings =
    flavour === 'mariadb'
      ? { 'log-bin': 'log', 'server-id': '1', 'binlog-format': 'ROW' }
      : {
          'sync-binlog': '1',
          'plugin-load-add': 'semisync_source.so',
          // With its new foreign keys, MySQL 9.6.0 lets a `replace` leave orphans, which a copy with foreign keys refuses.
          'loose-innodb-native-foreign-keys': 'ON',
          ...(gtids && { 'gtid-mode': 'ON', 'enforce-gtid-consistency': 'ON' }),
        };
  const source = await isolated('mysql', { settings });
  const admin = await openSession(source.url);
  await admin.query(`create user reader@'127.0.0.1' identified by 'reader'`);
  for (const database of [SOURCE, ELSEWHERE])
    await admin.query(`grant select on ${database}.* to reader@'127.0.0.1'`);
  await admin.query(`grant replication slave, replication client on *.* to reader@'127.0.0.1'`);
  await admin.end();
  const stop = async () => {
    await Promise.all([source, mysql, postgres].map((server) => server.stop()));
  };
  return { source, mysql, postgres, flavour, [Symbol.asyncDispose]: stop };
}

let plays = 0;

class World implements Stage {
  readonly flavour: Flavour;
  readonly url: string;
  readonly journal: string[] = [];
  readonly reports: Error[] = [];
  readonly writers: Writer[] = [];
  readonly sightings: Sighting[] = [];
  readonly #name = `fuzz ${++plays}`;
  readonly #copyUrl: string;
  readonly #followed: Table[];
  /** The tables whose copy has the extra column. */
  readonly #widened = new Set<Table>();
  /** For all that depends on timing. */
  readonly #dice: Dice;
  readonly #looks = new SerialQueue();
  readonly #outages = new SerialQueue();
  /** The run that was started first, and perhaps one that stands by. */
  #followers: Follower[] = [];
  readonly #background: Promise<unknown>[] = [];
  /** The writers that wait for a turn. Each function resolves when its writer has taken the step. */
  readonly #turns = new Set<() => Promise<void>>();
  /** The requests of the copy until the next mishap. */
  #fuse = Infinity;
  #requests = 0;
  #hasCommitted = false;
  #isLoaded = false;
  #lastSeen = '';
  /** While it is set, a table of the copy may still lack its rows. */
  #isRefilling = false;
  /** The first fault. It ends every wait. */
  #fault: Error | undefined;
  #isOver = false;

  constructor(
    servers: Servers,
    readonly plan: Plan,
    private readonly options: PlayOptions,
    /** A session of the source. */
    private readonly admin: Session,
    private readonly copy: Session,
  ) {
    this.flavour = servers.flavour;
    this.url = at(servers.source.url, { pathname: `/${SOURCE}` });
    const { url } = serverOfCopy(servers, plan);
    this.#copyUrl = plan.copy === 'postgres' ? url : at(url, { pathname: '/copy' });
    this.#followed = plan.groups.flatMap(tablesOf).filter(({ isFollowed }) => isFollowed);
    this.#dice = new Dice(plan.seed, 1);
  }

  /** Resolves with the fault, if there is one. */
  async play(): Promise<string | undefined> {
    try {
      await this.#createTables();
      if (this.plan.hasKills && this.#dice.chance(0.3)) this.disturb();
      await this.#start();
      this.#inBackground(this.#poll());
      await Promise.all(this.writers.map((writer) => writer.play().catch(this.#fail)));
      await this.loaded();
      for (const writer of this.writers) await this.arrival(writer.last);
      if (this.plan.recreates) await this.#recreateTable();
    } catch (error) {
      this.#fail(error);
    }
    const limits = { timeoutMs: this.options.patienceMs, what: 'closing the runs' };
    await withDeadline(systemRuntime, limits, () => this.#end()).catch(this.#fail);
    const histories = new Map(this.writers.map(({ group, states }) => [group.name, states]));
    return judge(histories, this.sightings) ?? this.#fault?.message ?? this.#needlessReport();
  }

  note(line: string): number {
    return this.journal.push(line);
  }

  async inTurn(step: () => Promise<void>): Promise<void> {
    const [given, taken] = [deferred(), deferred()];
    const give = () => {
      this.#turns.delete(give);
      given.resolve();
      return taken.promise;
    };
    this.#turns.add(give);
    for (
      let ms = 0, before = -1;
      this.#turns.has(give) && before < this.#requests && ms < TURN_MS;
      ms += IDLE_MS
    ) {
      before = this.#requests;
      await Promise.race([given.promise, wait(IDLE_MS)]);
    }
    this.#turns.delete(give);
    await step().finally(() => taken.resolve());
  }

  loaded(): Promise<void> {
    return this.#until(
      () => this.#isLoaded,
      () => 'the first load did not end',
    );
  }

  arrival(state: State): Promise<void> {
    const missing = () => differences(this.sightings.at(-1)?.rows ?? new Map(), state);
    return this.#until(
      () => this.sightings.length > 0 && missing().length === 0,
      () => `the state of ${state.sentAt} did not arrive:\n${missing().join('\n')}`,
    );
  }

  widenCopy(table: Table): Promise<void> {
    return this.#looks.run(async () => {
      if (this.#widened.has(table)) return;
      await this.#onCopy(`alter table ${pathOf(table, this.#copyServer)} add x int`);
      this.#widened.add(table);
    });
  }

  /** The commit waits for a semi-synchronous replica that does not exist. */
  async late(commit: () => Promise<void>): Promise<void> {
    const semi = `global rpl_semi_sync_${this.flavour === 'mysql' ? 'source' : 'master'}`;
    const ms = 20 + this.#dice.below(80);
    this.note(`the next commit waits for ${ms} ms`);
    await this.admin.query(
      `set ${semi}_wait_point = 'AFTER_SYNC', ${semi}_timeout = ${ms}, ${semi}_enabled = 1`,
    );
    await commit().finally(() => this.admin.query(`set ${semi}_enabled = 0`));
  }

  async rotateLog(): Promise<void> {
    this.note('flush binary logs');
    await this.admin.query('flush binary logs');
  }

  disturb(): void {
    this.#fuse = Math.min(this.#fuse, this.#dice.below(60));
  }

  withoutCopy(work: () => Promise<void>, purges: boolean): Promise<void> {
    return this.#outages.run(async () => {
      const isClean = this.#dice.chance(0.3);
      this.note(isClean ? 'the copy is closed' : 'the copy is killed');
      for (const follower of this.#followers.splice(0))
        if (isClean) await follower.close();
        else this.#inBackground(follower.kill());
      try {
        await work();
        if (purges) await this.#purge();
      } finally {
        await this.#start();
      }
    });
  }

  get #copyServer() {
    return this.plan.copy === 'postgres' ? 'postgres' : 'mysql';
  }

  async #createTables(): Promise<void> {
    const { admin, copy, plan } = this;
    await admin.query('set foreign_key_checks = 0');
    for (const name of [SOURCE, ELSEWHERE]) await admin.query(`drop database if exists ${name}`);
    for (const name of [SOURCE, ELSEWHERE]) await admin.query(`create database ${name}`);
    const emptying =
      plan.copy === 'postgres'
        ? ['drop schema public cascade', 'create schema public']
        : ['drop database if exists copy', 'create database copy', 'use copy'];
    for (const statement of emptying) await copy.query(statement);
    const setting = this.flavour === 'mysql' ? 'sql_require_primary_key' : 'innodb_force_primary_key';
    if (plan.copy === 'mysql') await this.#onCopy(`set global ${setting} = ${plan.requiresKeys}`);
    // The session has taken the value of the last seed.
    if (plan.copy === 'mysql' && this.flavour === 'mysql') await copy.query(`set ${setting} = default`);
    for (const statement of copySchemaSql(
      this.#followed,
      plan.copy === 'postgres' ? 'postgres' : this.flavour,
      plan.rules,
    ))
      await this.#onCopy(statement);
    const { db, end } = openCopy(this.#copyUrl);
    await migrate(db, syncSchema).finally(end);
    for (const group of plan.groups) {
      const writer = new Writer(this, group, await openSession(this.url));
      this.writers.push(writer);
      await writer.createTables();
    }
  }

  async #recreateTable(): Promise<void> {
    const { plan } = this;
    const table = this.#dice.pick(this.#followed);
    const path = pathOf(table, this.#copyServer);
    const statements = [
      `drop table ${path}`,
      ...copySchemaSql([table], plan.copy === 'postgres' ? 'postgres' : this.flavour, plan.rules),
      ...(this.#widened.has(table) ? [`alter table ${path} add x int`] : []),
    ];
    // MySQL tells the age of a table in whole seconds.
    if (plan.copy !== 'postgres') await wait(1_100);
    const replace = async () => {
      this.#isRefilling = true;
      for (const statement of statements) await this.#onCopy(statement);
    };
    await this.withoutCopy(() => this.#looks.run(replace), false);
    await this.#until(
      () => !this.#isRefilling,
      () => `${path} was not filled again`,
    );
  }

  async #onCopy(statement: string): Promise<void> {
    this.note(`copy: ${statement}`);
    await this.copy.query(statement);
  }

  async #start(): Promise<void> {
    const { plan } = this;
    this.note('a run starts');
    const follower = await startFollower({
      name: this.#name,
      urls: { source: withLogin(this.url, 'reader', 'reader'), copy: this.#copyUrl },
      tables: this.#followed.map(({ name }) => name),
      usesPromises: plan.usesPromises,
      cleans: needsCleaning(plan),
      batchSize: plan.batchSize,
      onRequest: (request, from) => this.#onRequest(request, from),
      onError: (error) => {
        this.reports.push(error);
        this.note(`onError: ${describeError(error)}`);
      },
    });
    this.#followers.push(follower);
  }

  async #onRequest(request: Request, from: Follower): Promise<(() => void) | undefined> {
    const { side, text, connection } = request;
    const [{ holds }, dice] = [this.plan, this.#dice];
    this.#requests++;
    if (side === 'copy' && this.#hasCommitted) {
      this.#hasCommitted = false;
      await this.#look().catch(this.#fail);
    }
    const beginsSnapshot = side === 'source' && /start transaction/i.test(text);
    const commits = side === 'copy' && /(?<!on )\bcommit\b/i.test(text);
    const chance = beginsSnapshot
      ? holds.snapshot
      : commits
        ? holds.commit
        : side === 'source'
          ? holds.source
          : 0;
    while (this.#turns.size > 0 && dice.chance(chance)) {
      await Promise.race([dice.pick([...this.#turns])(), wait(HOLD_MS)]);
      // The writer asks for its next turn.
      await wait(0);
    }
    if (this.options.traces === true)
      this.note(`    to the ${side} on ${connection}: ${text.replace(/[\p{C}\s]+/gu, ' ').slice(0, 400)}`);
    if (commits) this.#hasCommitted = true;
    if (this.#fuse-- > 0 || this.#isOver) return undefined;
    this.#fuse = Infinity;
    const strike = () => this.#strike(request, from);
    if (dice.chance(0.5)) return strike;
    strike();
    return undefined;
  }

  #strike({ side, cutConnection }: Request, follower: Follower): void {
    const mishap = this.#dice.pick([
      'a kill',
      'a kill',
      'a cut of all connections',
      'a cut of one connection',
      'a second run',
    ]);
    this.note(`${mishap}, at a request to the ${side}`);
    if (mishap === 'a cut of one connection') cutConnection();
    if (mishap === 'a cut of all connections') follower.cut(side);
    if (mishap.startsWith('a cut')) return;
    if (mishap === 'a kill') {
      this.#followers = this.#followers.filter((other) => other !== follower);
      this.#inBackground(follower.kill());
    } else this.disturb();
    const wanted = mishap === 'a kill' ? 1 : 2;
    this.#inBackground(
      this.#outages.run(async () => {
        if (this.#followers.length < wanted) await this.#start();
      }),
    );
  }

  /** A server keeps a file for as long as it sends it to a reader, or needs it for a recovery. */
  async #purge(): Promise<void> {
    await this.rotateLog();
    for (let attempt = 0; attempt < 5; attempt++) {
      const files = await this.admin.query('show binary logs');
      if (files.length === 1) return;
      const statement = `purge binary logs to '${String(files.at(-1)?.['Log_name'])}'`;
      this.note(statement);
      await this.admin.query(statement).catch((error: unknown) => {
        if (mysqlErrorNumber(error) !== PURGE_MEETS_MIGRATION) throw error;
      });
      await wait(10);
    }
  }

  async #poll(): Promise<void> {
    while (!this.#isOver) {
      await this.#look();
      // In MariaDB, this overwrites the position that another session reads in its snapshot.
      if (this.#dice.chance(0.3)) await this.admin.query(`show status like 'binlog_snapshot%'`);
      await wait(POLL_MS);
    }
  }

  /** Reads the copy in one snapshot. The first load commits in parts, so only what follows it counts. */
  #look(): Promise<void> {
    return this.#looks.run(async () => {
      this.#isLoaded ||= this.#followers.some((follower) => follower.isStreaming());
      if (!this.#isLoaded) return;
      const rows = await dump(this.copy.query, this.#copyServer, this.#followed, this.#widened);
      this.#isRefilling &&= this.writers.some(({ last }) => differences(rows, last).length > 0);
      if (this.#isRefilling) return;
      const seen = JSON.stringify([...rows.values()]);
      if (seen !== this.#lastSeen)
        this.sightings.push({ rows, endedAt: this.note('the copy shows a new state') });
      this.#lastSeen = seen;
    });
  }

  async #until(holds: () => boolean, fault: () => string): Promise<void> {
    const endsAt = systemRuntime.monotonic() + this.options.patienceMs;
    while (!holds()) {
      if (this.#fault !== undefined) throw this.#fault;
      if (systemRuntime.monotonic() > endsAt)
        throw new Error(`${fault()}\nhealth: ${JSON.stringify(this.#followers.map((one) => one.health()))}`);
      await wait(10);
    }
  }

  #needlessReport(): string | undefined {
    if (this.plan.hasKills || this.plan.hasMigrations || this.plan.recreates) return undefined;
    const report = this.reports.find((error) => !(isOutdated(error) && hidesCascades(this.plan)));
    return report && `a run without mishaps or migrations reported ${describeError(report)}`;
  }

  readonly #fail = (error: unknown): void => {
    this.#fault ??= error as Error;
  };

  #inBackground(work: Promise<unknown>): void {
    this.#background.push(work.catch(this.#fail));
  }

  async #end(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#background);
    await Promise.all(this.#followers.map((follower) => follower.close()));
    await this.#look().catch(this.#fail);
    await Promise.all(this.writers.map((writer) => writer.end()));
  }
}

function serverOfCopy(servers: Servers, { copy }: Plan): Instance {
  return copy === 'beside' ? servers.source : servers[copy];
}

/** Empties the databases that it uses, and plays a plan. Migrations change the plan's tables, so it can be played only once. */
export async function play(servers: Servers, plan: Plan, options: PlayOptions): Promise<Outcome> {
  const [admin, copy] = [
    await openSession(servers.source.url),
    await openSession(serverOfCopy(servers, plan).url),
  ];
  const world = new World(servers, plan, options, admin, copy);
  const fault = await world.play().finally(() => Promise.all([admin.end(), copy.end()]));
  const story = [
    `seed ${plan.seed} on ${servers.source.version}: ${JSON.stringify({ ...plan, groups: undefined })}`,
    ...world.journal.map((line, index) => `${String(index + 1).padStart(5)} ${line}`),
    `seed ${plan.seed} failed: ${fault}`,
  ];
  return {
    failure: fault && story.join('\n'),
    states: world.writers.reduce((sum, { states }) => sum + states.length, 0),
    sightings: world.sightings.length,
    reports: world.reports,
  };
}
