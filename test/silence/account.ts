// An account of its own on a shared server, whose rights can be taken away while its connections stay open.
import { withLogin } from '@quorate/testing';
import { Redis } from 'ioredis';
import { createConnection } from 'mysql2/promise';
import pg from 'pg';
import type { Site } from './row.js';

/** An account that may read and write at first. */
export interface Account {
  /** The address with this account's name and password. */
  readonly url: string;
  readonly mayWrite: (isAllowed: boolean) => Promise<unknown>;
  /** For brokers, where a right to read is separate. */
  readonly mayRead?: (isAllowed: boolean) => Promise<unknown>;
  /** The server drops a session's messages while the account may not read or log in, so only new work is done afterwards. */
  readonly dropsUnread?: boolean;
  /** The part's last error, in its health or to `onError`, must name the refusal with these words. */
  readonly cause?: RegExp;
  /** A refusal also ends its connections. */
  readonly mayLogIn: (isAllowed: boolean) => Promise<unknown>;
}

type Open = (url: string, name: string, defer: Site['defer']) => Promise<Omit<Account, 'url'>>;

const postgres: Open = async (url, name, defer) => {
  const admin = new pg.Client({ connectionString: url });
  await admin.connect();
  const run = (text: string) => admin.query(text);
  const end = `select pg_terminate_backend(pid) from pg_stat_activity where usename = '${name}'`;
  defer(() => run(`${end}; drop owned by ${name} cascade; drop role ${name}`).finally(() => admin.end()));
  await run(`create role ${name} login; grant all on schema public to ${name};
    alter default privileges grant all on tables to ${name}; alter default privileges grant all on sequences to ${name}`);
  const writes = 'insert, update, delete on all tables in schema public';
  return {
    mayWrite: (isAllowed) => run(isAllowed ? `grant ${writes} to ${name}` : `revoke ${writes} from ${name}`),
    async mayLogIn(isAllowed) {
      await run(`alter role ${name} ${isAllowed ? 'login' : 'nologin'}`);
      if (!isAllowed) await run(end);
    },
  };
};

const mysql: Open = async (url, name, defer) => {
  const admin = await createConnection({ uri: url });
  const column = async (text: string) =>
    ((await admin.query({ sql: text, rowsAsArray: true }))[0] as string[][]).flat();
  const [user, database] = [`'${name}'@'127.0.0.1'`, new URL(url).pathname.slice(1)];
  const writes = 'insert, update, delete';
  async function endConnections(): Promise<void> {
    for (const id of await column(`select id from information_schema.processlist where user = '${name}'`))
      await admin.query(`kill ${id}`).catch(() => undefined);
  }
  defer(() => admin.query(`drop user ${user}`).finally(() => admin.end()));
  await admin.query(`create user ${user} identified by '${name}'`);
  await admin.query(`grant all on ${database}.* to ${user}`);
  return {
    // A connection learns of its rights on a database only when it is opened.
    async mayWrite(isAllowed) {
      await admin.query(
        isAllowed
          ? `grant ${writes} on ${database}.* to ${user}`
          : `revoke ${writes} on ${database}.* from ${user}`,
      );
      await endConnections();
    },
    async mayLogIn(isAllowed) {
      await admin.query(`alter user ${user} identified by '${isAllowed ? name : 'another'}'`);
      if (!isAllowed) await endConnections();
    },
  };
};

const redis: Open = async (url, name, defer) => {
  const admin = new Redis(url);
  const change = (...rules: string[]) => admin.call('acl', 'setuser', name, ...rules);
  defer(() => admin.call('acl', 'deluser', name).finally(() => admin.disconnect()));
  await change('on', `>${name}`, '~*', '&*', '+@all');
  return {
    mayWrite: (isAllowed) => change(isAllowed ? '+@all' : '-@write'),
    async mayLogIn(isAllowed) {
      await change(isAllowed ? 'on' : 'off');
      if (!isAllowed) await admin.call('client', 'kill', 'user', name);
    },
  };
};

/** The servers on which accounts can be made. */
export const ACCOUNTS = { postgres, mysql, redis };

/** Makes the account `name`, whose password is its name, on the server at `url`. */
export async function openAccount(
  server: keyof typeof ACCOUNTS,
  ...[url, name, defer]: Parameters<Open>
): Promise<Account> {
  return { ...(await ACCOUNTS[server](url, name, defer)), url: withLogin(url, name, name) };
}
