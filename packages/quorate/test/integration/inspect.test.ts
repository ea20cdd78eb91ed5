// @tier slow
import { freshDatabase } from '@quorate/testing';
import { createPool } from 'mysql2/promise';
import pg from 'pg';
import { quorate } from 'quorate';
import { main } from 'quorate/cli';
import { openConfig } from 'quorate/config-and-naming';
import { configSchema, postgresBackend } from 'quorate/config-and-naming/postgres';
import { listPanel } from 'quorate/inspector';
import { postgresBroker, queueSchema } from 'quorate/outbox-and-event-sync/postgres';
import { deferred } from 'quorate/runtime';
import { migrate, type SqlDatabase } from 'quorate/sql';
import { expect, it, onTestFinished } from 'vitest';
import '../../src/commands/inspect.js';

async function service(kind: 'postgres' | 'mysql') {
  const fresh = await freshDatabase(kind);
  const pool = kind === 'postgres' ? new pg.Pool({ connectionString: fresh.url }) : createPool(fresh.url);
  const q = await quorate({ db: pool, schema: 'billing', start: false });
  const lease = await q.locks.acquire('nightly', { leaseMs: 600_000 });
  onTestFinished(async () => {
    await lease.release();
    await q.close();
    await pool.end();
    await fresh.drop();
  });
  return { q, url: fresh.url };
}

/** Asks an inspector; of a stream it reads the first message. */
async function ask(address: string, query: string, method = 'GET'): Promise<string> {
  const { origin, searchParams } = new URL(address);
  const headers = { authorization: `Bearer ${searchParams.get('token') ?? ''}`, 'x-quorate-inspector': '1' };
  let text = '';
  for await (const chunk of (await fetch(`${origin}?${query}`, { method, headers })).body ?? []) {
    text += Buffer.from(chunk as Uint8Array).toString();
    if (text.includes('\n\n')) break;
  }
  return text;
}

/** Runs the command for as long as `work` takes, and returns its exit code. */
async function inspecting(args: string[], work: (address: string) => Promise<void>): Promise<number> {
  const printed = deferred<string>();
  const lines: string[] = [];
  const output = {
    out: (line: string) => {
      lines.push(line);
      printed.resolve(line);
    },
    error: printed.reject,
  };
  const others = process.listeners('SIGINT');
  const ended = main(['inspect', ...args], { program: '', version: '', output });
  try {
    await work(/http:\/\/127\.0\.0\.1:[^\s"]+/.exec(await printed.promise)?.[0] ?? '');
  } finally {
    for (const listener of process.listeners('SIGINT')) if (!others.includes(listener)) listener('SIGINT');
  }
  const code = await ended;
  expect(lines).toHaveLength(1);
  return code;
}

it('quorate inspect shows groups, trials and locks from the tables alone, and acts only with rights', async () => {
  const { q, url } = await service('postgres');
  const db = q.db as SqlDatabase;
  const args = ['--database', url, '--schema', 'billing'];
  for (const set of [queueSchema, configSchema]) await migrate(db, set);
  await using broker = postgresBroker(db);
  await broker.declare(['invoice.sent'], 'mail');
  const limit = {
    '~standard': { version: 1, vendor: 'test', validate: (value: unknown) => ({ value }) },
  } as const;
  await using config = await openConfig({
    backend: postgresBackend(db),
    namespace: 'shop',
    schemas: { limit },
  });
  await config.publish({ limit: 5 }, { to: { share: 0.5 } });
  const promote = 'panel=Trials&action=promote&matching=';

  const code = await inspecting(args, async (address) => {
    expect(await ask(address, 'panel=Consumer groups')).toContain('"mail","caught up"');
    expect(await ask(address, 'panel=Trials')).toContain('"limit","shop","5","50 % of the instances"');
    expect(await ask(address, 'panel=Locks')).toContain('"nightly"');
    expect(await ask(address, promote, 'POST')).toBe('this takes the right config.trials');
  });
  expect(code).toBe(0);
  await inspecting([...args, '--rights', 'all', '--json'], async (address) => {
    expect(await ask(address, promote, 'POST')).toContain('"done":1');
  });
  expect(await config.trials()).toEqual([]);
  await expect(inspecting([...args, '--rights', 'sagas.rerty'], () => Promise.resolve())).rejects.toMatch(
    /sagas\.retry.*sagas\.rerty/,
  );
});

it.each(['postgres', 'mysql'] as const)(
  'the inspector of quorate() on %s reports every part, and lets a panel replace its own',
  async (kind) => {
    const { q } = await service(kind);
    const token = 'sixteen-characters';
    const own = listPanel({ name: 'Trials', columns: [], list: () => ({ rows: [] }) });
    const address = `${String(await q.inspector({ token, panels: [own] }).listen(0))}?token=${token}`;
    const statuses = async () => {
      const view = JSON.parse((await ask(address, 'overview')).slice('data: '.length)) as {
        parts: Record<string, string>[];
      };
      return view.parts.map(({ name, status }) => `${String(name)} ${String(status)}`);
    };
    const working = (...workers: string[]): string[] =>
      ['Sagas', 'Outbox', 'Jobs', 'Locks', 'Transactions', 'Trials', ...workers, 'Lock backend'].map(
        (name) => `${name} working`,
      );
    await expect.poll(statuses).toEqual(working());
    await q.start();
    await expect.poll(statuses).toEqual(working('Coordinator', 'Scheduler'));
    expect(await ask(address, 'panel=Locks')).toContain('"nightly"');
  },
);
