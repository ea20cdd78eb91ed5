// @tier slow
import { claimPorts, freePorts, service } from '@quorate/testing';
import pg from 'pg';
import { beforeAll, describe, expect, it } from 'vitest';
import { SERVICES } from '../../src/lib/names.ts';
import { demo, type Run } from './demo-process.ts';

// The range stays ours after a demo has ended, so that no other shop answers at its addresses.
beforeAll(async () => {
  process.env['SHOP_PORTS_FROM'] = String((await claimPorts(4_100, [10]))[0]);
});

const [closedPort] = await freePorts(1);

/** Whether somebody answers at this address. */
async function answers(url: string): Promise<boolean> {
  return fetch(url).then(
    () => true,
    () => false,
  );
}

async function urlsOf(run: Run): Promise<string[]> {
  const lines = await Promise.all(SERVICES.map((name) => run.line(new RegExp(`^ {2}${name} +http`))));
  return lines.map((line) => `${/http:\S+/.exec(line)?.[0] ?? ''}/health`);
}

describe('the demo', () => {
  it('runs on a given server, keeps running when asked, and drops only its own databases on Ctrl-C', async () => {
    const url = await service('postgres');
    const databases = async (): Promise<string[]> => {
      const client = new pg.Client({ connectionString: url });
      await client.connect();
      const { rows } = await client.query<{ datname: string }>('select datname from pg_database');
      await client.end();
      return rows.map(({ datname }) => datname);
    };
    const run = demo('--postgres', url, '--orders', '24', '--seed', '11', '--kill-every', '0', '--keep');
    const prefix = /quorate_shop_\w+_(?=\*)/.exec(await run.line(/databases/))?.[0] ?? 'none';
    await run.line(/The shop is left running/);
    // Without kills nothing is so slow that every order times out.
    expect(run.lines.join('\n')).toMatch(/confirmed, \d+ cancelled \(.*out of stock/);
    expect((await databases()).filter((name) => name.startsWith(prefix))).toHaveLength(4);
    for (const address of await urlsOf(run)) expect(await answers(address)).toBe(true);
    run.child.kill('SIGINT');
    expect(await run.exit, run.lines.join('\n')).toBe(0);
    expect((await databases()).filter((name) => name.startsWith(prefix))).toEqual([]);
    expect(await databases()).toContain('postgres');
  });

  it.each(['SIGINT', 'SIGTERM', 'SIGKILL'] as const)(
    'leaves no process behind when it gets %s in the middle',
    async (signal) => {
      const run = demo('--orders', '500', '--kill-every', '1');
      const addresses = await urlsOf(run);
      const server = /127\.0\.0\.1:\d+/.exec(await run.line(/databases/))?.[0] ?? '';
      await run.line(new RegExp(`SIGKILL +(${SERVICES.join('|')}) `));
      run.child.kill(signal);
      const code = await run.exit;
      expect(code, run.lines.join('\n')).toBe({ SIGINT: 130, SIGTERM: 143, SIGKILL: null }[signal]);
      await expect.poll(async () => (await Promise.all(addresses.map(answers))).filter(Boolean)).toEqual([]);
      // Its PostgreSQL server is gone, too.
      await expect
        .poll(() =>
          new pg.Client({ connectionString: `postgres://postgres@${server}/postgres` })
            // A server that is still there ends this connection in a moment.
            .on('error', () => {})
            .connect()
            .then(
              () => 'there',
              (error: unknown) => (error as { code: string }).code,
            ),
        )
        .toBe('ECONNREFUSED');
    },
  );

  it('breaks a copy of the shop with each planted mistake, and shows how', async () => {
    const run = demo('--simulate');
    expect(await run.exit, run.lines.join('\n')).toBe(0);
    expect(run.lines.join('\n')).toMatch(/not idempotent:\n.*the shop has -/);
  });

  it.each([
    [['--orders', 'x'], 2, /--orders must be an integer/],
    [['--help'], 0, /--kill-every S/],
    [['--postgres', `postgres://127.0.0.1:${String(closedPort)}/x`, '--orders', '1'], 1, /ECONNREFUSED/],
  ])('ends %j with exit code %i', async (args, code, message) => {
    const run = demo(...args);
    expect(await run.exit, run.lines.join('\n')).toBe(code);
    expect(run.lines.join('\n')).toMatch(message);
  });
});
