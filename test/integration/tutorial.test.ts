// @tier slow
// Follows the manual's first pages as a reader does: installs the packed tarball with their commands, and runs their programs as printed
// with plain `node`.
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { claimPorts, freshDatabase } from '@quorate/testing';
import pg from 'pg';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { snippetsOf } from '../../scripts/snippets.mjs';
import { filesOf } from '../../scripts/tutorial-files.mjs';

const root = join(import.meta.dirname, '../..');
const read = (path: string): string => readFileSync(join(root, path), 'utf8');
const page = read('docs/tutorial.md');
const home = mkdtempSync(join(tmpdir(), 'quorate-tutorial-'));
afterAll(() => {
  rmSync(home, { recursive: true, force: true });
});

const TOKEN = 'a-secret-of-16-characters-or-more';
const SOON = { timeout: 60_000, interval: 100 };
const run = promisify(execFile);

let tarball: string;
/** The project of the tutorial. */
let folder: string;
beforeAll(async () => {
  tarball = (await run(process.execPath, ['scripts/pack.mjs', '--to', home], { cwd: root })).stdout.trim();
  folder = await install(page);
}, 900_000);

/** Runs the commands `npm init` and `npm install` of a page in a new folder, and returns that folder. */
async function install(markdown: string): Promise<string> {
  const cwd = mkdtempSync(join(home, 'project-'));
  // The npm that runs this test passes on its settings, which would lead the install into the workspace.
  const env = Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !/^npm_(?!config_(registry|cache)$)/.test(name)),
  );
  // Without a manifest, npm would look for a project in the folders above.
  writeFileSync(join(cwd, 'package.json'), '{}');
  for (const [command] of markdown.matchAll(/^npm (?:init|install) (?:\\\n|.)*/gm))
    await run('sh', ['-c', command.replace('/path/to/tarball.tgz', `'${tarball}'`)], { cwd, env });
  return cwd;
}

it.each([
  {
    path: 'README.md',
    file: 'main.mts',
    lines: [
      'Charged the card for order-7',
      'Printed the invoice for order-7',
      'Reserved the stock for order-7',
      'Sent a mail about order-7',
    ],
  },
  {
    path: 'docs/start.md',
    file: 'lamp.ts',
    lines: ['Invoice for Ada: 1 lamp', 'Mail to Ada: the lamp is yours', 'Sorry, Bob: sold out'],
  },
])(
  'the first program of $path runs twice, with no server',
  { timeout: 300_000 },
  async ({ path, file, lines }) => {
    const markdown = read(path);
    expect(markdown).toContain(`\`node ${file}\``);
    const cwd = await install(markdown);
    expect(JSON.parse(readFileSync(join(cwd, 'package.json'), 'utf8')).dependencies).toEqual({
      quorate: expect.any(String),
    });
    writeFileSync(join(cwd, file), snippetsOf(markdown)[0]?.code ?? '');
    for (const attempt of ['first run', 'second run']) {
      const { stdout, stderr } = await run(process.execPath, [file], { cwd, env: {} });
      expect({ lines: stdout.trim().split('\n').sort(), stderr }, attempt).toEqual({ lines, stderr: '' });
    }
  },
);

/** Saves the files of the tutorial, as the reader has them on reaching the heading `before`. */
function save(before: string): void {
  expect(page).toContain(before);
  for (const [file, { code }] of filesOf(page.slice(0, page.indexOf(before))))
    writeFileSync(join(folder, file), code);
}

interface Service {
  readonly process: ChildProcess;
  printed(): string;
}

function start(name: string, before: string, env: NodeJS.ProcessEnv): Service {
  save(before);
  expect(page).toContain(`\`node ${name}\``);
  const child = spawn(process.execPath, [name], { cwd: folder, env });
  onTestFinished(() => void child.kill('SIGKILL'));
  let printed = '';
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (chunk: Buffer) => (printed += chunk.toString()));
  return { process: child, printed: () => printed };
}

interface Shop extends Service {
  readonly databaseUrl: string;
  get(path: string): Promise<Response>;
  order(id: string, card: string): Promise<number>;
}

async function startShop(before: string, settings: Record<string, string> = {}): Promise<Shop> {
  const { url: databaseUrl } = await freshDatabase('postgres');
  const port = String((await claimPorts(5_300, [1]))[0]);
  const env = { ...process.env, ...settings, DATABASE_URL: databaseUrl, PORT: port, INSPECTOR_TOKEN: TOKEN };
  const service = start('server.ts', before, env);
  await expect.poll(() => service.printed(), SOON).toContain('The shop listens');
  const base = `http://127.0.0.1:${port}`;
  return {
    ...service,
    databaseUrl,
    get: (path) => fetch(base + path, { redirect: 'manual' }),
    async order(id, card) {
      const body = JSON.stringify({ id, item: 'lamp', card });
      const headers = { 'content-type': 'application/json' };
      return (await fetch(`${base}/orders`, { method: 'POST', headers, body })).status;
    },
  };
}

async function stop(service: Service): Promise<void> {
  const closed = once(service.process, 'close');
  service.process.kill('SIGTERM');
  expect(await closed, service.printed()).toEqual([0, null]);
}

it('sends one mail for an order, and none for a duplicate', { timeout: 180_000 }, async () => {
  const shop = await startShop('## 3.');
  expect([await shop.order('order-1', 'good'), await shop.order('order-1', 'good')]).toEqual([202, 500]);
  await expect.poll(() => shop.printed(), SOON).toContain('Mail: we have received order-1');
  await stop(shop);
  expect(shop.printed().match(/Mail:/g)).toHaveLength(1);
});

it(
  'pays one order, cancels another, runs the job and serves the inspector',
  { timeout: 180_000 },
  async () => {
    const shop = await startShop('## 7.');
    const env = { ...process.env, DATABASE_URL: shop.databaseUrl, QUORATE_SCHEMA: 'quorate' };
    const quorate = async (command: string): Promise<string> => {
      expect(page).toContain(`npx --no-install quorate ${command}`);
      return (await run(join(folder, 'node_modules/.bin/quorate'), command.split(' '), { cwd: folder, env }))
        .stdout;
    };

    await shop.order('order-2', 'good');
    expect(await (await shop.get('/orders/order-2/progress')).text()).toMatch(
      /^(reserving the item\n)?(charging the card\n)?completed\n$/,
    );
    await shop.order('order-3', 'declined');
    const statusOf = async (id: string): Promise<string> => (await shop.get(`/orders/${id}`)).text();
    await expect.poll(() => statusOf('order-2'), SOON).toBe('paid');
    await expect.poll(() => statusOf('order-3'), SOON).toBe('cancelled');
    expect(await quorate('saga show --id order-3')).toMatch(
      /the card was declined[^]*reserve +compensated[^]*state: "charging the card"/,
    );

    expect(await (await shop.get('/orders/order-2/invoice')).text()).toBe('Invoice for order-2');

    await quorate('job run --name report');
    await expect.poll(() => shop.printed(), SOON).toContain('Report: 2 orders so far');

    await expect.poll(async () => (await shop.get('/health/ready')).status, SOON).toBe(200);
    expect((await shop.get('/inspector')).status).toBe(401);
    expect((await shop.get(`/inspector?token=${TOKEN}`)).headers.has('set-cookie')).toBe(true);
    await stop(shop);
  },
);

it('tells a second service of an order, and still sends its own mail', { timeout: 180_000 }, async () => {
  const shop = await startShop('## 8.');
  await shop.order('order-4', 'good');
  const env = { ...process.env, DATABASE_URL: shop.databaseUrl };
  const shipping = start('shipping.ts', '## 8.', env);
  await expect.poll(() => shipping.printed(), SOON).toContain('Shipping: a label for order-4');
  await expect.poll(() => shipping.printed(), SOON).toContain('Shipping is ready');
  expect(shop.printed()).toContain('Mail: we have received order-4');
  await stop(shipping);
  await stop(shop);
});

it(
  'books a van at the second service, and gives it back for a declined card',
  { timeout: 180_000 },
  async () => {
    const settings = { SHIPPING_SECRET: TOKEN, SHIPPING_PORT: String((await claimPorts(5_300, [1]))[0]) };
    const shop = await startShop('## Next', settings);
    const env = { ...process.env, ...settings, DATABASE_URL: shop.databaseUrl };
    const shipping = start('shipping.ts', '## Next', env);
    // Shipping is still starting.
    for (const [id, card, status] of [
      ['order-5', 'good', 'paid'],
      ['order-6', 'declined', 'cancelled'],
    ] as const) {
      await shop.order(id, card);
      await expect.poll(async () => (await shop.get(`/orders/${id}`)).text(), SOON).toBe(status);
    }
    const pool = new pg.Pool({ connectionString: shop.databaseUrl });
    const { rows } = await pool.query('select * from vans').finally(() => pool.end());
    expect(rows).toEqual([{ order_id: 'order-5' }]);
    await stop(shipping);
    await stop(shop);
  },
);

it('passes its own test', { timeout: 180_000 }, async () => {
  save('## 6.');
  expect(page).toContain('`node --test shop.test.ts`');
  const { stdout } = await run(process.execPath, ['--test', '--test-reporter=tap', 'shop.test.ts'], {
    cwd: folder,
  });
  expect(stdout).toContain('# pass 1');
});
