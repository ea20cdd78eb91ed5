// Every way to copy tables, from and into both kinds of server, behind one call. A new way to copy belongs in `PATHS`.
import { errorCode } from '@quorate/runtime';
import { migrate, type SqlRow } from '@quorate/sql';
import { mysqlDatabase } from '@quorate/sql/mysql2';
import {
  mysqlTablesSource,
  pgTablesSource,
  reconcile,
  sqlTable,
  sqlTables,
  synchronize,
  syncSchema,
  type ValidationOptions,
} from '@quorate/table-sync';
import { main } from '@quorate/table-sync/cli';
import { type Instance, isolated } from '@quorate/testing';
import { createConnection, createPool } from 'mysql2/promise';
import { afterAll, expect, onTestFinished } from 'vitest';
import { isMariadb, logServer, sessionAt } from './mysql-source-support.js';
import { logOf, type Place, postgresAt } from './sync-support.js';

export type Server = 'postgres' | 'mysql';

/** A log brings rows by its first `load`, as `changes`, or by a `reload` that is merged into the copy. */
export type Path = 'load' | 'changes' | 'reload' | 'watermark' | 'reconcile' | 'command';

export interface Member {
  readonly name: string;
  readonly path: Path;
  readonly from: Server;
  readonly to: Server;
  readonly isLog: boolean;
}

const SERVERS = ['postgres', 'mysql'] as const;
const PATHS = ['load', 'changes', 'reload', 'watermark', 'reconcile', 'command'] as const;

const ALL_MEMBERS: readonly Member[] = SERVERS.flatMap((from) =>
  SERVERS.flatMap((to) =>
    PATHS.map((path, at) => ({ name: `${path} from ${from} to ${to}`, path, from, to, isLog: at < 3 })),
  ),
);

/** The slow tier has each way on one pair of servers, and the command on all four. The night's job `copies` has all. */
export const MEMBERS = ALL_MEMBERS.filter(({ path, from, to }) => {
  const pair = 2 * SERVERS.indexOf(from) + SERVERS.indexOf(to);
  return process.env['TEST_TIER'] !== 'slow' || path === 'command' || PATHS.indexOf(path) % 4 === pair;
});

export interface Ends {
  readonly source: Place;
  readonly copy: Place;
}

export interface Failure {
  readonly code: string | undefined;
  readonly message: string;
}

export interface CopyOptions {
  /** Options of `sqlTable` and `sqlTables` as the target, and the flags that stand for them in the command. */
  readonly target?: object;
  readonly flags?: readonly string[];
  /** Not for the command. */
  readonly checks?: ValidationOptions<SqlRow>;
  /** The column that a watermark follows. */
  readonly watermark?: string;
}

let databases = 0;

/** Starts the servers, which end with the test file. Resolves with a function that makes two new databases for the running test. */
export async function copyServers() {
  const [postgres, mysql, managed] = await Promise.all([
    isolated('postgres', { settings: { max_replication_slots: '1000', fsync: 'off' } }),
    logServer(),
    isolated('mysql'),
  ]);
  afterAll(() => Promise.all([postgres.stop(), mysql.stop(), managed.stop()]));
  // Managed services require primary keys, and choose modes that are not strict, or that change the meaning of quotes.
  const admin = await createConnection(managed.url);
  await admin.query(`set global ${isMariadb(managed) ? 'innodb_force_primary_key' : 'sql_require_primary_key'} = on,
    global sql_mode = 'ANSI,NO_ZERO_DATE,NO_ZERO_IN_DATE', global time_zone = '+05:45'`);
  await admin.end();

  async function endsOf(
    { from, to }: Pick<Member, 'from' | 'to'>,
    { isManaged = false } = {},
  ): Promise<Ends> {
    const source = await (from === 'postgres' ? inPostgres(postgres, false) : inMysql(mysql));
    const copy = await (to === 'postgres'
      ? inPostgres(postgres, isManaged)
      : inMysql(isManaged ? managed : mysql));
    await migrate(copy.db, syncSchema);
    return { source, copy };
  }
  return Object.assign(endsOf, { isMariadb: isMariadb(mysql) });
}

/** The owner of a managed database is no superuser. */
async function inPostgres(server: Instance, isManaged: boolean): Promise<Place> {
  const name = `copies_${++databases}`;
  const { sql } = postgresAt(server.url);
  if (isManaged)
    await sql(`create role ${name} login password '${name}'; alter role ${name} set timezone = 'Asia/Kathmandu';
      alter role ${name} set datestyle = 'SQL, DMY'`);
  await sql(`create database ${name} ${isManaged ? `owner ${name}` : ''}`);
  const user = isManaged && { username: name, password: name };
  return postgresAt(Object.assign(new URL(server.url), { pathname: `/${name}`, ...user }).href);
}

/** Its `sql` has one session, which takes names in double quotes, backslashes and dates of zeros as they are. */
async function inMysql(server: Instance): Promise<Place> {
  const name = `copies_${++databases}`;
  const sql = await sessionAt(server.url);
  await sql(`create database ${name} character set utf8mb4; use ${name};
    set sql_mode = 'ANSI_QUOTES,NO_BACKSLASH_ESCAPES,STRICT_ALL_TABLES', time_zone = '+00:00'`);
  const url = Object.assign(new URL(server.url), { pathname: `/${name}` }).href;
  const pool = createPool(url);
  onTestFinished(() => pool.end());
  return { url, db: mysqlDatabase(pool), sql };
}

/** Runs `sync` to its end. */
export async function command({ source, copy }: Ends, ...flags: readonly string[]) {
  const [out, errors] = [[] as string[], [] as string[]];
  const code = await main(['sync', '--from', source.url, '--to', copy.url, ...flags], {
    out: (line) => void out.push(line),
    error: (line) => void errors.push(line),
  });
  return { code, out: out.join('\n'), errors };
}

const failureOf = (error: unknown): Failure => ({
  code: errorCode(error),
  message: (error as Error).message,
});

let copies = 0;

/** A copy of some tables, parents first, which both ends have. It ends with `stop` or with the test. */
export function copyBy(member: Member, ends: Ends, tables: readonly string[], options: CopyOptions = {}) {
  const { source, copy } = ends;
  const { flags = [], checks, watermark = 'mark' } = options;
  const name = `copy_${++copies}`;
  /** The messages that `onError` or the terminal got. */
  const reports: string[] = [];
  const onError = (error: Error) => void reports.push(error.message);
  const log = member.isLog ? logCopy(member, ends, tables, name, options, onError) : undefined;
  const pairs = (member.isLog ? [] : tables).map((table) => ({
    from: sqlTable({ db: source.db, table, ...(member.path === 'watermark' && { watermark }) }),
    to: sqlTable({ db: copy.db, table, onError, ...options.target }),
    ...checks,
  }));

  async function carry(statements: string): Promise<Failure | undefined> {
    if (log !== undefined) return log.carry(statements);
    await source.sql(statements);
    if (member.path === 'command') {
      const { code, errors } = await command(ends, '--tables', tables.join(), '--repair', ...flags);
      reports.push(...errors);
      const message = errors.at(-1) ?? '';
      return code === 0 ? undefined : { code: /\b[A-Z]+(?:_[A-Z]+)+\b/.exec(message)?.[0], message };
    }
    try {
      for (const [at, pair] of pairs.entries())
        await (member.path === 'reconcile'
          ? reconcile(pair)
          : synchronize({ name: `${name} ${at}`, ...pair }));
      return undefined;
    } catch (error) {
      return failureOf(error);
    }
  }

  return {
    reports,
    /** Runs statements in the source, and brings their result to the copy. Resolves with the refusal, if there is one. */
    carry,
    stop: async () => log?.stop(),
  };
}

/** A row in a further table shows that all earlier writes have arrived. The run continues between two calls, unless it fails. */
function logCopy(
  { path, from }: Member,
  { source, copy }: Ends,
  tables: readonly string[],
  name: string,
  { target, checks }: CopyOptions,
  onError: (error: Error) => void,
) {
  const fence = `${name}_fence`;
  const followed = [...tables, fence];
  const log = { ...logOf(source), publication: name, onError };
  const to = sqlTables({ db: copy.db, onError, ...target });
  let run: { stopping: AbortController; ended: Promise<void>; failure?: Failure } | undefined;
  let fences = 0;

  function start() {
    const stopping = new AbortController();
    const reader =
      from === 'postgres'
        ? pgTablesSource(log)
        : mysqlTablesSource({ connect: () => createConnection(source.url), tables: followed, onError });
    const started: NonNullable<typeof run> = {
      stopping,
      ended: synchronize({ name, from: reader, to, signal: stopping.signal, ...checks }).then(
        () => undefined,
        (error: unknown) => void (started.failure = failureOf(error)),
      ),
    };
    return started;
  }

  async function stop() {
    run?.stopping.abort();
    await run?.ended;
    run = undefined;
  }
  onTestFinished(stop);

  /** The first row of a run may come with a load that has not ended, so a second one follows it. */
  async function catchUp(): Promise<Failure | undefined> {
    const rows = run === undefined ? 2 : 1;
    const current = (run ??= start());
    for (let row = 0; row < rows && current.failure === undefined; row++) {
      await source.sql(`insert into ${fence} values (${++fences})`);
      const hasEnded = async () =>
        current.failure !== undefined ||
        ((await copy.sql(`select 1 from ${fence} where id = ${fences}`)).length > 0 &&
          // The other tables continue while one is loaded again.
          (await to.position(name))?.includes('outdated') !== true);
      await expect.poll(hasEnded, { interval: 10, timeout: 60_000 }).toBe(true);
    }
    const { failure } = current;
    if (failure !== undefined) await stop();
    return failure;
  }

  async function carry(statements: string): Promise<Failure | undefined> {
    if (fences === 0) {
      for (const { sql } of [source, copy]) await sql(`create table ${fence} (id int primary key)`);
      if (from === 'postgres')
        await source.sql(
          `create publication ${name} for table ${followed.map((table) => `"${table}"`).join()}`,
        );
      const failure = path === 'load' ? undefined : await catchUp();
      if (failure !== undefined) return failure;
    }
    if (path !== 'reload') await source.sql(statements);
    else if (from === 'mysql') {
      await source.sql(`set sql_log_bin = 0; ${statements}`);
      await source.sql(
        `set sql_log_bin = 1; ${tables.map((table) => `alter table "${table}" comment '${fences}'`).join(';')}`,
      );
    } else {
      await stop();
      const slot = `from pg_replication_slots where slot_name = '${log.slot}'`;
      await expect.poll(() => source.sql(`select ${slot} and active`), { interval: 10 }).toEqual([]);
      await source.sql(`select pg_drop_replication_slot(slot_name) ${slot}`);
      await source.sql(statements);
    }
    return catchUp();
  }
  return { carry, stop };
}
