import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { claimPorts, type FreshDatabase, freshDatabase, isolated } from '@quorate/testing';
import { Pool } from 'pg';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';

const folder = join(import.meta.dirname, '../..');

/** The mail and card provider. It counts what it is asked for. */
class Provider {
  readonly calls: { readonly path: string; readonly body: Record<string, unknown> }[] = [];
  /** Requests that it refuses, as if it were down. */
  refusals = 0;
  /** Answers requests for cards only when this many are waiting: two replicas are at it at the same time. */
  chargesAtOnce = 1;
  readonly #charges: (() => void)[] = [];
  readonly #server: Server;

  constructor() {
    this.#server = createServer((request, response) => {
      let text = '';
      request.on('data', (chunk: Buffer) => (text += chunk.toString()));
      request.on('end', () => {
        const path = request.url ?? '';
        const refused = path === '/mails' && this.refusals-- > 0;
        if (!refused) this.calls.push({ path, body: JSON.parse(text) as Record<string, unknown> });
        const answer = (): void => void response.writeHead(refused ? 503 : 204).end();
        if (path !== '/charges') answer();
        else if (this.#charges.push(answer) === this.chargesAtOnce)
          for (const waiting of this.#charges.splice(0)) waiting();
      });
    });
    // An idle connection that the server ends may just be taken for a request.
    this.#server.keepAliveTimeout = 0;
  }

  async listen(): Promise<string> {
    this.#server.listen(0, '127.0.0.1');
    await once(this.#server, 'listening');
    return `http://127.0.0.1:${String((this.#server.address() as AddressInfo).port)}`;
  }

  count(path: string): number {
    return this.calls.filter((call) => call.path === path).length;
  }

  close(): void {
    this.#server.close();
    this.#server.closeAllConnections();
  }
}

describe.each([
  ['src/fastify/first-day/server.ts', false],
  ['src/fastify/with-quorate/server.ts', true],
  ['src/nestjs/first-day/main.ts', false],
  ['src/nestjs/with-quorate/main.ts', true],
])('two replicas of %s', (program, guarded) => {
  const provider = new Provider();
  let database: FreshDatabase;
  let pool: Pool;
  let replicas: ChildProcess[];
  let urls: string[];

  beforeAll(async () => {
    const [providerUrl, ports, redis] = await Promise.all([
      provider.listen(),
      claimPorts(5_100, [1, 2]),
      isolated('redis'),
    ]);
    database = await freshDatabase('postgres');
    // Dropping the database ends the idle connections.
    pool = new Pool({ connectionString: database.url }).on('error', () => undefined);
    await pool.query(
      `create table invoice (id serial primary key, customer text not null, cents int not null, status text not null default 'open')`,
    );
    urls = ports.map((port) => `http://127.0.0.1:${String(port)}`);
    const flags = ['--conditions=@quorate/source', '--import', 'tsx', '--import', './typescript.mjs'];
    replicas = ports.map((port) =>
      spawn(process.execPath, [...flags, program], {
        cwd: folder,
        env: {
          ...process.env,
          PORT: String(port),
          DATABASE_URL: database.url,
          REDIS_URL: redis.url,
          PROVIDER_URL: providerUrl,
          REPORT_AT: '* * * * * *',
        },
        stdio: ['ignore', 'inherit', 'inherit'],
      }),
    );
    await vi.waitFor(() => Promise.all([post(0, '/'), post(1, '/')]), { timeout: 120_000, interval: 200 });
  });

  afterAll(async () => {
    for (const replica of replicas) replica.kill('SIGKILL');
    provider.close();
    await pool.end();
    await database.drop();
  });

  const post = async (replica: number, path: string, body?: object): Promise<number> => {
    const response = await fetch(`${urls[replica] ?? ''}${path}`, {
      method: 'POST',
      headers: { 'content-type': 'application/json', connection: 'close' },
      body: JSON.stringify(body ?? {}),
    });
    return response.status;
  };

  it(
    guarded ? 'send a mail also if the provider was down' : 'lose a mail if the provider is down',
    async () => {
      expect(await post(0, '/invoices', { customer: 'ann', cents: 500 })).toBe(201);
      await expect.poll(() => provider.count('/mails')).toBe(1);
      provider.refusals = 1;
      expect(await post(1, '/invoices', { customer: 'bob', cents: 700 })).toBe(guarded ? 201 : 500);
      expect((await pool.query('select 1 from invoice')).rowCount).toBe(2);
      const mailed = () =>
        provider.calls.filter(({ path }) => path === '/mails').map(({ body }) => body['to']);
      await expect.poll(mailed).toEqual(guarded ? ['ann', 'bob'] : ['ann']);
    },
  );

  it(guarded ? 'charge a card once' : 'charge a card twice if both are asked at once', async () => {
    // On the first day the provider answers when both requests are there; with a lock there is only one.
    if (!guarded) provider.chargesAtOnce = 2;
    const statuses = await Promise.all([post(0, '/invoices/1/charge'), post(1, '/invoices/1/charge')]);
    expect(statuses.every((status) => status < 300)).toBe(true);
    expect(provider.count('/charges')).toBe(guarded ? 1 : 2);
  });

  it(guarded ? 'send one report for both' : 'send a report each', async () => {
    await expect.poll(() => provider.count('/reports')).toBeGreaterThanOrEqual(guarded ? 1 : 2);
    if (!guarded) return;
    if (program.includes('nestjs')) expect(provider.count('/reports')).toBe(1);
    else {
      // The job runs every second here, so there is a report for each tick that it has recorded.
      const runs = `select 1 from invoices.outbox_job_run where job = 'report' and outcome = 'succeeded'`;
      await expect
        .poll(async () => (await pool.query(runs)).rowCount === provider.count('/reports'))
        .toBe(true);
    }
  });

  it.runIf(guarded)('send at most five mails a second between them', async () => {
    const [before, begunAt] = [provider.count('/mails'), process.uptime()];
    const invoice = { customer: 'cy', cents: 100 };
    await Promise.all(Array.from({ length: 11 }, (_, index) => post(index % 2, '/invoices', invoice)));
    await expect.poll(() => provider.count('/mails'), { timeout: 60_000 }).toBe(before + 11);
    expect(process.uptime() - begunAt).toBeGreaterThanOrEqual(2);
  });

  it('end on SIGTERM', async () => {
    const ends = replicas.map((replica) => once(replica, 'exit'));
    for (const replica of replicas) replica.kill('SIGTERM');
    for (const [code, signal] of (await Promise.all(ends)) as [number | null, string | null][])
      expect(signal ?? code).toBe(program.includes('nestjs') ? 'SIGTERM' : 0);
  });
});
