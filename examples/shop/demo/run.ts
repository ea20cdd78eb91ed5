import { setMaxListeners } from 'node:events';
import { mkdir } from 'node:fs/promises';
import { abortable, deadline, DeadlineError, linkSignals, sleep, systemRuntime } from '@quorate/runtime';
import { SERVICES } from '../src/lib/names.ts';
import { openDatabase, openDirectory } from '../src/lib/servers.ts';
import { migrateOffice } from '../src/lib/status-page.ts';
import { sql } from './sql.ts';
import type { DemoOptions } from './args.ts';
import { audit, auditFences, type Check, readFacts } from './audit.ts';
import { startChaos } from './chaos.ts';
import { type Databases, databasesOn, eachService, embeddedDatabases } from './databases.ts';
import { type PlacedOrder, placeOrders, stockUp } from './drive.ts';
import { openInspector } from './inspector.ts';
import { pictureOfAnOrder } from './picture.ts';
import { makePlan } from './plan.ts';
import { ShopProcesses } from './processes.ts';
import { Progress, seconds } from './progress.ts';
import { auditTable, playground, summary } from './report.ts';
import { type Output, pad } from './terminal.ts';

/** How long everything may take to end once the last order was placed: then the audit shows what hangs. */
const END_WITHIN_MS = 240_000;
const PER_ORDER_MS = 100;
const DRAW_EVERY_MS = 120;
const PLAY = 'npm run demo -- --seconds 300 --orders 2000 --kill-every 0';
const LOOK_EVERY_MS = 100;

/**
 * Runs the demo to its end and returns the exit code: 0 when the audit passed, 1 when it did not. Rejects with the
 * reason of `signal` when that aborts; then too, nothing is left running.
 */
export async function runDemo(
  options: DemoOptions,
  output: Output,
  env: NodeJS.ProcessEnv,
  signal: AbortSignal,
): Promise<number> {
  const startedAt = systemRuntime.monotonic();
  const elapsed = (): number => systemRuntime.monotonic() - startedAt;
  const progress = new Progress(output, env, options.orders, elapsed);
  const { paint } = progress;
  const every = options.killEvery > 0 ? `a SIGKILL every ${String(options.killEvery)} s` : 'nobody is killed';
  progress.say(
    paint('bold', `The shop: ${String(options.orders)} orders, ${every}, seed ${String(options.seed)}`),
  );
  progress.say('');

  const databases = await openServers(options, env);
  let passed = false;
  // Aborts on Ctrl-C, and when a service ends that nobody killed.
  const running = linkSignals(signal);
  try {
    signal.throwIfAborted();
    progress.say(
      `  ${pad('databases', 13)} ${databases.description} ${paint('dim', `(${seconds(elapsed())})`)}`,
    );
    progress.say(`  ${pad('services', 13)} ${paint('dim', 'are starting ...')}`);
    await using office = await openDatabase(databases.urls.order, 3);
    const { db } = office;
    await migrateOffice(db);
    if (options.record !== undefined) await mkdir(options.record, { recursive: true });
    await using shop = await ShopProcesses.start(databases.urls, {
      env: { ...databases.env, SHOP_OFFICE_URL: databases.urls.order, SHOP_RECORD: options.record },
      onEvent(event) {
        progress.service(event);
        if (event.type !== 'crashed') return;
        running.abort(new Error(`The ${event.service} service crashed. It printed:\n${event.log}`));
      },
    });
    using directory = await openDirectory(db, databases.env ?? {});
    await using inspector = await openInspector({
      shop,
      db,
      backend: directory.backend,
      hasBroker: options.infra === 'real',
      progress,
    });
    for (const name of SERVICES) {
      const address = shop.addresses.http[name];
      progress.say(`  ${pad(name, 13)} ${address}  ${paint('dim', `${address}/docs`)}`);
    }
    progress.say(`  ${pad('inspector', 13)} ${paint('bold', inspector.address)}`);
    progress.say(`  ${pad('', 13)} ${paint('dim', `Kill, freeze and cut there. For more time: ${PLAY}`)}`);
    progress.say('');

    const ticker = startTicker(progress);
    let checks: readonly Check[];
    try {
      checks = [...(await drive(options, shop, databases, progress, running.signal)), await auditFences(db)];
    } finally {
      ticker.cancel();
      progress.finish();
    }
    passed = checks.every(({ problems }) => problems.length === 0);
    for (const line of [...summary(options, progress, elapsed()), ...auditTable(checks, paint)])
      progress.say(line);
    progress.say('');
    progress.say(
      passed
        ? paint(
            'green',
            'The audit passed: no money and no goods were lost, and every customer was told once.',
          )
        : paint('red', 'The audit failed.'),
    );
    progress.say('');
    for (const line of await pictureOfAnOrder(databases.urls.order)) progress.say(`  ${line}`.trimEnd());
    if (options.record !== undefined)
      progress.say(`\nReplay a node: npx --no-install quorate replay ${options.record}/order.flight`);
    if (options.keep) {
      for (const line of playground(shop.addresses, databases)) progress.say(line);
      await abortable(new Promise<never>(() => {}), signal).catch(() => {});
    }
    return passed ? 0 : 1;
  } finally {
    // Requests that are still open are given up.
    running.abort(new Error('The demo is over'));
    // If the audit fails on a server of the user's own, the databases are kept, so that the user can look at them.
    const isOurs = options.postgres === undefined && options.infra === 'embedded';
    if (passed || isOurs || signal.aborted) await databases[Symbol.asyncDispose]();
    else progress.say(`Kept for you to look at: ${databases.description}`);
  }
}

/** Stocks up, places the orders while services are killed, waits until everything has ended, and audits. */
async function drive(
  { orders, killEvery, seed, seconds: spread }: DemoOptions,
  shop: ShopProcesses,
  databases: Databases,
  progress: Progress,
  signal: AbortSignal,
): Promise<readonly Check[]> {
  const plan = makePlan(orders, seed);
  const killEveryMs = killEvery * 1_000;
  // Orders keep coming while each service is killed once.
  const spreadMs = spread === undefined ? killEveryMs * SERVICES.length : spread * 1_000;
  const endWithinMs = END_WITHIN_MS + orders * PER_ORDER_MS;
  using limit = deadline(systemRuntime, spreadMs + endWithinMs, { signal, what: 'the demo' });
  // Every order under way listens.
  setMaxListeners(0, signal, limit.signal);
  await stockUp(plan, shop.addresses, signal);
  const ended: PlacedOrder[] = [];
  const overdue: string[] = [];
  try {
    const chaos = startChaos(shop, killEveryMs, seed, limit.signal);
    await placeOrders(
      plan.orders,
      shop.addresses,
      spreadMs,
      {
        placed: () => progress.placed++,
        ended(order) {
          ended.push(order);
          progress.ended(order);
        },
      },
      limit.signal,
    );
    progress.phase = 'waiting for the last services to come back';
    await chaos.finish();
    progress.phase = 'waiting for the last notifications';
    await allSent(databases, progress.confirmed, limit.signal);
  } catch (error) {
    if (!(error instanceof DeadlineError) || signal.aborted) throw error;
    overdue.push(
      `${String(orders - ended.length)} orders or their events took longer than ${seconds(endWithinMs)}`,
    );
  }
  progress.phase = 'auditing';
  const inTime: Check = {
    name: 'Everything ended in time',
    figures: `${String(ended.length)} of ${String(orders)} orders`,
    problems: overdue,
  };
  // The answers to clients are known once every client has one.
  const told = overdue.length > 0 ? [] : ended;
  const promised = told.map(({ planned: { idempotencyKey, kind }, order: { id, state } }) => ({
    idempotencyKey,
    kind,
    id,
    state,
  }));
  return [inTime, ...(await auditDatabases(databases, promised))];
}

/** Resolves when no event waits to be sent, and none is still in the broker. */
async function allSent({ urls }: Databases, confirmed: number, signal: AbortSignal): Promise<void> {
  await using order = await openDatabase(urls.order, 1);
  await using notification = await openDatabase(urls.notification, 1);
  while (
    (await order.db.query(sql('audit-outbox'))).rows.some((row) => row['state'] === 'waiting') ||
    (await notification.db.query(sql('audit-notifications'))).rows.length < confirmed
  ) {
    await sleep(systemRuntime, LOOK_EVERY_MS, { signal });
  }
}

/** Reads the four databases and audits them. */
export async function auditDatabases(
  { urls }: Pick<Databases, 'urls'>,
  promised: Parameters<typeof audit>[1] = [],
): Promise<readonly Check[]> {
  await using order = await openDatabase(urls.order, 1);
  await using inventory = await openDatabase(urls.inventory, 1);
  await using payment = await openDatabase(urls.payment, 1);
  await using notification = await openDatabase(urls.notification, 1);
  const opened = { order, inventory, payment, notification };
  return audit(await readFacts(eachService((name) => opened[name].db)), promised);
}

async function openServers({ infra, postgres }: DemoOptions, env: NodeJS.ProcessEnv): Promise<Databases> {
  if (infra === 'embedded') return postgres === undefined ? embeddedDatabases() : databasesOn(postgres);
  const { realServers } = await import('./real-servers.ts');
  return realServers({ ...env, DATABASE_URL: postgres ?? env['DATABASE_URL'] });
}

function startTicker(progress: Progress): { cancel(): void } {
  let timer = systemRuntime.setTimer(0, tick);
  function tick(): void {
    progress.tick();
    timer = systemRuntime.setTimer(DRAW_EVERY_MS, tick);
  }
  return { cancel: () => timer.cancel() };
}
