// One process of one service, with the default options of `quorate()`.
import pg from 'pg';
import { BatchItemError, type Quorate, quorate, type QuorateOptions, type TopicMessage } from 'quorate';
import { describeError, retry, seededRandom, sleep, systemRuntime } from 'quorate/runtime';
import type { Dialect, SqlTransaction } from 'quorate/sql';
import { BROKERS } from './brokers.js';
import { beginCheckout, checkoutOf, serveStock } from './checkout/sagas.js';
import { type Command, type Note, type Settings, TOPOLOGY } from './topology.js';

type Events = Record<string, { n: number }>;

const KEYS = 40;
const CHECKOUT_SHARE = 0.25;
const FAILING_SHARE = 0.03;
/** Every so-many-th event of a key makes its batch fail until it has used attempts of its own. */
const POISON = { every: 7, attempts: 2 };

const settings = JSON.parse(process.argv[2] ?? '') as Settings;
const { service } = settings;
const { publishes, subscribes, answers } = TOPOLOGY[service];
const random = seededRandom(settings.seed);
const tell = (note: Note): void => void process.send?.(note);
const onError = (error: unknown): void => tell({ kind: 'warning', message: describeError(error) });
const checkout = checkoutOf(service, settings);
const load = { orders: 0, inFlight: 0 };
process.on('message', ({ orders }: Command) => (load.orders = service === 'stock' ? 0 : orders));
process.on('disconnect', () => process.exit(1));

function failSometimes(): void {
  if (random() < FAILING_SHARE) throw new Error('a planned failure');
}

async function publish(tx: SqlTransaction<Dialect>, key: string, id?: string): Promise<void> {
  const count = 'insert into sent values ($1, 1) on conflict (key) do update set n = sent.n + 1 returning n';
  const { rows } = await tx.query<{ n: number }>(count, [key]);
  await q.outbox.publish(
    tx,
    rows.map((payload) => ({ topic: publishes, key, payload, id })),
  );
}

async function apply(
  tx: SqlTransaction<Dialect>,
  { topic, key, payload }: TopicMessage<string, { n: number }>,
): Promise<void> {
  await tx.query('insert into effect (topic, key, n) values ($1, $2, $3)', [topic, key, payload.n]);
  if (topic === answers) await publish(tx, key);
  failSometimes();
}

async function applyAll(
  tx: SqlTransaction<Dialect>,
  events: readonly TopicMessage<string, { n: number }>[],
): Promise<void> {
  for (const event of events) {
    const { id, topic, key, payload, attempts } = event;
    await tx.query('insert into effect (topic, key, n) values ($1, $2, $3)', [topic, key, payload.n]);
    if (topic === answers) await publish(tx, key, `${id}/${service}`);
    if (payload.n % POISON.every > 0 || attempts >= POISON.attempts) continue;
    const error = new Error('a poisoned event');
    throw random() < 0.5 ? error : new BatchItemError(event, error);
  }
  failSometimes();
}

/** Each process draws its kind of subscriber, so both kinds follow each other on the same events. */
const subscriber = () =>
  random() < 0.5 ? apply : { handleBatch: applyAll, maxBatch: random() < 0.5 ? 5 : 100 };

async function mail({ key, payload }: TopicMessage<string, { n: number }>): Promise<void> {
  failSometimes();
  await pool.query('insert into mail values ($1, $2)', [key, payload.n]);
}

async function placeOrder(): Promise<void> {
  // Low keys are busy.
  const key = `key-${Math.floor(KEYS * random() ** 2)}`;
  load.inFlight++;
  if (service === 'orders')
    await q.db.transaction((tx) => publish(tx, key).then(failSometimes)).catch(onError);
  if (random() < CHECKOUT_SHARE) await beginCheckout(q, checkout, random).catch(onError);
  load.inFlight--;
}

const pool = new pg.Pool({ connectionString: settings.databaseUrl, connectionTimeoutMillis: 20_000 });
// Some clients cannot be made while their server is down.
const { broker } = await retry(
  systemRuntime,
  () => BROKERS[settings.broker].open(settings.brokerUrl, { onError }),
  { attempts: Infinity, maxMs: 1_000, onRetry: onError },
);
const options: QuorateOptions<Events> = {
  db: pool,
  service,
  broker,
  publishes: [publishes],
  subscribes: Object.fromEntries(subscribes.map((topic) => [topic, subscriber()])),
  events: service === 'orders' ? { [publishes]: mail } : {},
  sagas: [checkout],
  waitForDatabase: true,
  onError,
};
const q: Quorate<Events> = await quorate<Events>(options);
if (service === 'stock') serveStock(q, settings);
process.once('SIGTERM', () => {
  load.orders = 0;
  void q
    .close()
    .then(() => broker.close())
    .then(() => process.exit(0));
});

for (;;) {
  if (load.orders > 0) void placeOrder();
  const { status, lastError } = q.health();
  const health = status === 'working' ? status : `${status}: ${describeError(lastError)}`;
  tell({ kind: 'status', health, isPlacing: load.orders + load.inFlight > 0 });
  await sleep(systemRuntime, load.orders > 0 ? (2_000 * random()) / load.orders : 250);
}
