// @tier slow
import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { replay } from '@quorate/flight-recorder';
import { freePorts, freshDatabase, service } from '@quorate/testing';
import { launchChromium } from '@quorate/testing/chromium';
import { connect } from 'amqplib';
import { Redis } from 'ioredis';
import { afterEach, expect, it, onTestFailed, onTestFinished, vi } from 'vitest';
import { auditFences } from '../../demo/audit.ts';
import { COMPOSE, realServers } from '../../demo/real-servers.ts';
import { SERVICES } from '../../src/lib/names.ts';
import { openDatabase } from '../../src/lib/servers.ts';
import { migrateOffice } from '../../src/lib/status-page.ts';
import { demo, type Run } from './demo-process.ts';
import { request } from './support.ts';

const root = join(import.meta.dirname, '../../../..');
afterEach(() => void vi.unstubAllEnvs());

async function addressOf(run: Run, name: string): Promise<string> {
  return /http:\S+/.exec(await run.line(new RegExp(`^ {2}${name} +http`)))?.[0] ?? '';
}

it('a viewer cuts, kills and freezes; the fence refuses, the audit holds, and the incident is replayed', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'quorate-storm-'));
  onTestFinished(() => rmSync(folder, { recursive: true, maxRetries: 5 }));
  await using browser = await launchChromium();
  const page = await browser.newPage();
  page.setDefaultTimeout(120_000);
  const run = demo('--orders', '60', '--seconds', '20', '--kill-every', '0', '--keep', '--record', folder);
  onTestFailed(() => console.error(run.lines.join('\n')));
  await page.goto(await addressOf(run, 'inspector'));
  const rows = (hasText: string | RegExp) => page.locator('tbody tr', { hasText });
  const open = async (name: string): Promise<void> => {
    await page.getByRole('navigation', { name: 'Panels' }).getByRole('link', { name }).click();
    await page.locator('[aria-current]', { hasText: name }).waitFor();
  };
  /** Resolves when the fault is over. */
  const press = async (name: string): Promise<void> => {
    const answered = page.waitForResponse((response) => response.request().method() === 'POST');
    await page.getByRole('button', { name }).click();
    await answered;
  };

  // While a service is killed, two clicks lead from the overview to the retry of the stuck saga.
  await open('Storm');
  await rows('writes with fence').waitFor();
  const killed = press('kill notification');
  await run.line(/SIGKILL +notification/);
  await open('Overview');
  await page.getByRole('link', { name: '1 stuck saga' }).click();
  expect(await page.locator('#cause').textContent()).toBe(
    'compensation of book-van: the carrier answers 503',
  );
  await page.getByRole('button', { name: 'retry' }).click();
  await page.locator('.heading .badge', { hasText: 'compensated' }).waitFor();
  await killed;
  await open('Storm');
  await expect.poll(() => rows(/up\d/).count()).toBe(SERVICES.length);

  await open('Members');
  const leader =
    (await rows(/leader\d/)
      .first()
      .getByRole('link')
      .textContent()) ?? '';
  await open('Storm');
  await press(`cut ${leader}`);
  await press('kill payment');
  // A holder that is frozen within its transaction is not late, nor is one whose successor is slow: then once more.
  while (
    (await rows('refused: fence').count()) === 0 ||
    !run.lines.some((line) => line.includes(' frozen  '))
  ) {
    await press(`freeze ${(await rows('writes with fence').getByRole('link').first().textContent()) ?? ''}`);
    await rows('refused: fence')
      .first()
      .waitFor({ timeout: 2_000 })
      .catch(() => undefined);
  }
  for (const [panel, text] of Object.entries({
    'Fenced table': 'refused',
    Locks: 'exclusive',
    Configuration: 'Kettles',
    Trials: 'Free delivery',
    Registry: 'alive',
  })) {
    await open(panel);
    await rows(text).first().waitFor();
  }
  // Other events may have pushed the elections off the first page.
  await open('Events');
  await page.getByRole('searchbox').fill('replicated-log:leader');
  await page.keyboard.press('Enter');
  await rows(', term').first().waitFor();
  await open('Members');
  await expect.poll(() => rows(/(leader|follower|learner)\d/).count()).toBe(SERVICES.length);
  await run.line(/The shop is left running/);
  expect(run.lines.join('\n')).toMatch(/cut off .*SIGKILL +payment.* frozen /s);
  run.child.kill('SIGINT');
  expect(await run.exit).toBe(0);

  const lastState = (name: string) =>
    JSON.parse(readFileSync(join(folder, `${name}.json`), 'utf8')) as object;
  for (const name of SERVICES) {
    const steps = [...replay(readFileSync(join(folder, `${name}.flight`)))];
    expect(steps.at(-1)?.status, name).toMatchObject(lastState(name));
    if (name !== leader) continue;
    // The leader that was cut off has stepped down.
    const roles = steps.map(({ status }) => status.role);
    expect(roles.slice(roles.indexOf('leader'))).toEqual(expect.arrayContaining(['leader', 'follower']));
  }
  const program = join(root, 'packages/flight-recorder/bin/quorate-replay.mjs');
  const { stdout } = await promisify(execFile)(process.execPath, [
    '--conditions=@quorate/source',
    '--import',
    'tsx',
    program,
    join(folder, 'payment.flight'),
    '--json',
  ]);
  expect(JSON.parse(stdout)).toMatchObject(lastState('payment'));
});

it('runs on PostgreSQL, MariaDB, Redis and RabbitMQ while services are killed, and leaves nothing there', async () => {
  const [DATABASE_URL, MYSQL_URL, REDIS_URL, AMQP_URL] = await Promise.all([
    service('postgres'),
    service('mysql'),
    service('redis'),
    service('rabbitmq'),
  ]);
  for (const [name, url] of Object.entries({ DATABASE_URL, MYSQL_URL, REDIS_URL, AMQP_URL }))
    vi.stubEnv(name, url);
  const run = demo('--infra', 'real', '--orders', '24', '--kill-every', '1', '--seed', '11', '--keep');
  onTestFailed(() => console.error(run.lines.join('\n')));
  const prefix = /quorate_shop_\w+/.exec(await run.line(/databases/))?.[0] ?? 'none';
  await run.line(/The shop is left running/);

  // An order that no kill can delay beyond its deadline goes through the broker into MariaDB.
  await request(`${await addressOf(run, 'payment')}/accounts/deposit`, {
    reference: 'mine',
    account: 'me',
    amount: 50_000,
  });
  await request(`${await addressOf(run, 'inventory')}/stock`, {
    reference: 'mine',
    sku: 'kettle',
    quantity: 1,
  });
  const order = { account: 'me', email: 'me@example.org', lines: [{ sku: 'kettle', quantity: 1 }] };
  await request(`${await addressOf(run, 'order')}/orders`, order, { 'idempotency-key': 'mine' });
  const latest = `${await addressOf(run, 'notification')}/notifications?limit=1`;
  await expect.poll(async () => (await request(latest)).body).toMatchObject([{ recipient: order.email }]);

  const { origin, searchParams } = new URL(await addressOf(run, 'inspector'));
  const headers = { authorization: `Bearer ${searchParams.get('token') ?? ''}` };
  let consumers = '';
  for await (const chunk of (await fetch(`${origin}?panel=Consumers`, { headers })).body ?? []) {
    consumers += Buffer.from(chunk as Uint8Array).toString();
    if (/"[1-9]\d* handled, \d+ dead.*"backlog":0|"error"/.test(consumers)) break;
  }
  expect(consumers).toMatch(/handled, 0 dead.*"backlog":0/);

  await using mariadb = await openDatabase(MYSQL_URL, 1);
  const [redis, rabbitmq] = [new Redis(REDIS_URL), await connect(AMQP_URL)];
  const inUse = async () => ({
    mariadb: (await mariadb.db.query(`show databases like '${prefix}%'`)).rows.length > 0,
    redis: (await redis.keys(`*${prefix}*`)).length > 0,
    rabbitmq: await (
      await rabbitmq.createChannel()
    )
      .on('error', () => {})
      .checkQueue(prefix)
      .then(
        () => true,
        () => false,
      ),
  });
  expect(await inUse()).toEqual({ mariadb: true, redis: true, rabbitmq: true });
  run.child.kill('SIGINT');
  expect(await run.exit).toBe(0);
  expect(await inUse()).toEqual({ mariadb: false, redis: false, rabbitmq: false });
  await Promise.all([redis.quit(), rabbitmq.close()]);
});

it('says which server is missing, without its password', async () => {
  const [port] = await freePorts(1);
  const failure = await realServers({ REDIS_URL: `redis://:hunter2@127.0.0.1:${String(port)}` }).catch(
    String,
  );
  expect(failure).toMatch(/REDIS_URL.*ECONNREFUSED.*docker compose up/s);
  expect(failure).not.toContain('hunter2');
});

it('looks for the servers where compose.yaml puts them', () => {
  const compose = readFileSync(join(root, 'compose.yaml'), 'utf8');
  for (const url of Object.values(COMPOSE)) expect(compose).toContain(`'${new URL(url).host}:`);
});

it('the audit finds a late write that got past the fence', async () => {
  await using database = await freshDatabase('postgres');
  await using office = await openDatabase(database.url, 2);
  await migrateOffice(office.db);
  const late = `insert into status_page (writer, fence, text) values ('order', 7, ''), ('payment', 5, '')`;
  await expect(office.db.query(late)).rejects.toThrow(/fence/);
  await office.db.query('drop trigger quorate_fence on status_page');
  await office.db.query(late);
  expect((await auditFences(office.db)).problems).toEqual(['payment wrote with fence 5 after 7']);
});
