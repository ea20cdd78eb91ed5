// Databases on a server with a logical log, and the command `sync --follow`, which runs until it is stopped.
import { main } from 'quorate/cli';
import { expect, onTestFinished } from 'vitest';
import { wordsOf } from './command.js';
import { server, sql } from './servers.js';
import { traffic, until } from './traffic.js';

/** Starts a server, and returns the function that creates a database on it. */
export async function logicalServer() {
  const { url } = await server('postgres', { settings: { wal_level: 'logical' } });
  return async (name: string): Promise<string> => {
    await sql(url, `create database ${name}`);
    return Object.assign(new URL(url), { pathname: `/${name}` }).href;
  };
}

/** The replacements for the addresses of a printed `sync`. */
export const between = (from: string, to: string) => ({
  '--from postgres://…': `--from ${from}`,
  '--to postgres://…': `--to ${to}`,
});

/** Runs the command in this process. Only one may start at a time. */
export function follow(command: string) {
  const others = process.listeners('SIGTERM');
  const lines: string[] = [];
  const print = (line: string) => void lines.push(line);
  const ended = main(wordsOf(command), {
    program: 'quorate',
    version: '',
    output: { out: print, error: print },
  });
  let hasEnded = false;
  void ended.finally(() => (hasEnded = true));
  async function stop(): Promise<void> {
    if (hasEnded) return;
    // A real signal would also end the test's servers.
    for (const listener of process.listeners('SIGTERM')) if (!others.includes(listener)) listener('SIGTERM');
    await ended;
  }
  onTestFinished(stop);
  return {
    stop,
    output: () => lines.join('\n'),
    /** Waits until the command lists all tables as `following`. */
    async following(): Promise<void> {
      await until('all tables follow', () => hasEnded || /^following: [^;]*; lag/.test(lines.at(-1) ?? ''));
      expect(hasEnded, lines.join('\n')).toBe(false);
    },
    /** Waits until the command ends by itself, and returns its output. */
    refusal: () => ended.then(() => lines.join('\n')),
  };
}

export const SHOP_TABLES = `create table customer (id int primary key, invoices int not null);
  create table invoice (id int primary key, customer int not null references customer)`;

/** Requests that insert, update and delete rows of {@link SHOP_TABLES}. */
export const invoices = (urlOf: () => string) =>
  traffic(
    (n) =>
      sql(
        urlOf(),
        `insert into customer values (${n % 5}, 1) on conflict (id) do update set invoices = customer.invoices + 1;
        insert into invoice values (${n}, ${n % 5});
        delete from invoice where id = ${n - 4} and id % 3 = 0`,
      ),
    { everyMs: 60 },
  );

/** Waits until both databases have the same rows in {@link SHOP_TABLES}. */
export async function expectEqual(source: string, copy: string): Promise<void> {
  const rows = (url: string) =>
    sql(url, 'select c::text as row from customer c union all select i::text from invoice i order by 1');
  const expected = await rows(source);
  expect(expected.length).toBeGreaterThan(10);
  await expect.poll(() => rows(copy), { interval: 100, timeout: 120_000 }).toEqual(expected);
}
