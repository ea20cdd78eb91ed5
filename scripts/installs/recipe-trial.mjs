// The trial of an application that follows a recipe: two replicas take orders through rollbacks, failing commits, SIGKILL and
// SIGTERM. The application's own tables are the oracle: each order has one invoice and one shipment, and nothing else has any.
/* global fetch, TextDecoderStream */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import { sleep, systemRuntime } from '@quorate/runtime';
import { freePorts } from '@quorate/testing';
import pg from 'pg';
import { eventually, userEnv } from './project.mjs';

export const TOKEN = 'sixteen-characters';
const WITH_TOKEN = { headers: { authorization: `Bearer ${TOKEN}` } };
const EFFECTS = ['invoices', 'shipments'];
const CLIENTS = 6;

/** The item `uncommitted` fails at the commit of its order, and so do the first two rows of each effect. The first two events fail at once. */
const FAULTS = `
  create function fail() returns trigger language plpgsql as $$ begin raise 'a planted fault'; end $$;
  create sequence invoices_seen;
  create sequence shipments_seen;
  create sequence events_seen;
  create constraint trigger fails after insert on orders initially deferred
    for each row when (new.item = 'uncommitted') execute function fail();
  create constraint trigger fails after insert on invoices initially deferred
    for each row when (nextval('invoices_seen') <= 2) execute function fail();
  create constraint trigger fails after insert on shipments initially deferred
    for each row when (nextval('shipments_seen') <= 2) execute function fail();
  create trigger fails before insert on quorate.outbox_message
    for each row when (nextval('public.events_seen') <= 2) execute function public.fail()`;

export async function runTrial(app) {
  const pool = new pg.Pool({ connectionString: app.env.DATABASE_URL });
  const replicas = [];
  const traffic = new Traffic(['uncommitted', ...app.refused]);
  const start = async () => {
    const replica = new Replica(app, (await freePorts(1))[0]);
    replicas.push(replica);
    await replica.ready();
    return replica;
  };
  const passed = (what) => console.log(`      ${what}`);
  try {
    await pool.query(FAULTS);
    const [first, second] = [await start(), await start()];
    await checkInspector(first);
    passed('two replicas serve the probes and the inspector');

    await checkFailedPublish(pool, first);
    traffic.start([first, second]);
    await traffic.more(100);
    traffic.replicas = [second];
    first.process.kill('SIGKILL');
    const third = await start();
    traffic.replicas = [second, third];
    await traffic.more(50);
    await terminateUnderTraffic(app, pool, traffic, second);
    await traffic.more(50);
    await traffic.stop();
    await eventually(() => checkNoWorkLeft(pool));
    const orders = await audit(app, pool);
    await checkAnswers(pool, traffic);
    assert.match(
      replicas.map(({ output }) => output).join(),
      /task[^\n]*(a planted fault|Failed query: commit)/,
    );
    passed(
      `${orders} orders and ${traffic.rolledBack} rollbacks, with SIGKILL and SIGTERM: each took effect once`,
    );

    await terminateDuringWork(app, pool, third);
    passed('SIGTERM lets a running task and a running handler finish');
  } catch (error) {
    for (const { output } of replicas) console.error(output.slice(-3_000));
    throw error;
  } finally {
    for (const replica of replicas) replica.process.kill('SIGKILL');
    await Promise.all([traffic.stop(), ...replicas.map(({ ended }) => ended)]);
    await pool.end();
  }
}

async function checkInspector(replica) {
  assert.equal((await replica.fetch('/health/live')).status, 200);
  assert.equal((await replica.fetch('/inspector')).status, 401);
  const login = await replica.fetch(`/inspector?token=${TOKEN}`, { redirect: 'manual' });
  assert.equal(login.status, 303);
  const headers = { cookie: login.headers.get('set-cookie').split(';')[0] };
  assert.match(await (await replica.fetch('/inspector', { headers })).text(), /<script/);
  const action = await replica.fetch('/inspector?panel=none', {
    method: 'POST',
    headers: { ...headers, 'x-quorate-inspector': '1' },
  });
  assert.equal(await action.text(), 'no such action');
  await (await replica.openInspector()).cancel();
}

/** An order whose event cannot be stored is not stored either. */
async function checkFailedPublish(pool, replica) {
  for (let again = 0; again < 2; again++) assert.equal(await replica.order('unpublished'), 500);
  assert.equal(await count(pool, `orders where item = 'unpublished'`), 0);
}

/** The replica has an open page of the inspector, and orders that can commit only once it has stopped listening. */
async function terminateUnderTraffic(app, pool, traffic, replica) {
  const page = await replica.openInspector();
  const others = traffic.replicas.filter((other) => other !== replica);
  traffic.replicas = [replica];
  await traffic.more(2 * CLIENTS);
  await whileLocked(pool, ['orders'], async () => {
    await eventually(async () => assert.ok((await waitingFor(pool, 'orders')) >= 3));
    traffic.replicas = others;
    replica.process.kill('SIGTERM');
    await eventually(async () => assert.equal(await replica.isListening(), false));
  });
  await eventually(() => assert.equal(replica.process.exitCode, app.exitCode));
  await page.cancel().catch(() => {});
}

/** No other replica is left, so only this one can have done the work. */
async function terminateDuringWork(app, pool, replica) {
  await whileLocked(pool, EFFECTS, async () => {
    assert.ok((await replica.order('the last one')) < 300);
    for (const table of EFFECTS) await eventually(async () => assert.equal(await waitingFor(pool, table), 1));
    replica.process.kill('SIGTERM');
    // Time for a process that does not wait to exit, and well within `drainMs`.
    await sleep(systemRuntime, 1_500, { keepAlive: true });
  });
  await eventually(() => assert.equal(replica.process.exitCode, app.exitCode));
  await checkNoWorkLeft(pool);
  await audit(app, pool);
}

async function checkNoWorkLeft(pool) {
  assert.equal(await count(pool, `quorate.saga_instance where status <> 'completed'`), 0);
  assert.equal(await count(pool, 'quorate.outbox_message'), 0);
}

/** Resolves with the number of orders if each has its effects once, and no other effect exists. */
async function audit(app, pool) {
  const ids = async (column, table) =>
    (await pool.query(`select ${column}::text as id from ${table} order by 1`)).rows.map(({ id }) => id);
  const orders = await ids(app.orderId, 'orders');
  for (const table of EFFECTS) assert.deepEqual(await ids('order_id', table), orders, table);
  return orders.length;
}

/** A good order was stored if it was answered, and a refused one never. Only a replica that ends leaves a request unanswered. */
async function checkAnswers(pool, { answers, refused }) {
  const stored = new Set((await pool.query('select item from orders')).rows.map(({ item }) => item));
  assert.deepEqual(
    refused.filter((item) => stored.has(item)),
    [],
  );
  const answered = [...answers].filter(([, status]) => status !== undefined);
  assert.deepEqual(
    answered.filter(([item, status]) => status >= 300 || !stored.has(item)),
    [],
  );
  assert.ok(answers.size - answered.length <= 2 * CLIENTS);
}

async function count(pool, from) {
  return Number((await pool.query(`select count(*) from ${from}`)).rows[0].count);
}

function waitingFor(pool, table) {
  return count(pool, `pg_locks where relation = '${table}'::regclass and not granted`);
}

/** Holds back all writes to these tables while `work` runs. */
async function whileLocked(pool, tables, work) {
  const client = await pool.connect();
  try {
    await client.query(`begin; lock table ${tables.join(', ')} in share mode`);
    await work();
  } finally {
    client.release(true);
  }
}

class Replica {
  output = '';

  constructor({ serve, cwd, env }, port) {
    const [command, ...args] = serve.split(' ');
    this.port = port;
    this.process = spawn(command, args, { cwd, env: { ...userEnv, ...env, PORT: String(port) } });
    this.ended = once(this.process, 'exit');
    for (const stream of [this.process.stdout, this.process.stderr])
      stream.on('data', (text) => (this.output += text));
  }

  async ready() {
    const hasEnded = () => this.process.exitCode !== null;
    await eventually(async () => hasEnded() || assert.equal((await this.fetch('/health/ready')).status, 200));
    assert.ok(!hasEnded(), 'the replica ended at its start');
  }

  fetch(path, options) {
    return fetch(`http://127.0.0.1:${this.port}${path}`, options);
  }

  /** Resolves with the status of the answer. */
  async order(item) {
    const response = await this.fetch('/api/orders', {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ item }),
    });
    await response.text();
    return response.status;
  }

  /** Resolves with the reader of a view, after its first message. */
  async openInspector() {
    const view = await this.fetch('/inspector?panel=Outbox', WITH_TOKEN);
    const reader = view.body.pipeThrough(new TextDecoderStream()).getReader();
    assert.match((await reader.read()).value, /^data: /);
    return reader;
  }

  async isListening() {
    const socket = connect(this.port, '127.0.0.1');
    return once(socket, 'connect')
      .then(
        () => true,
        () => false,
      )
      .finally(() => socket.destroy());
  }
}

/** Clients that send orders to `replicas` in turn. Every third order has one of the `refused` items. */
class Traffic {
  /** The status for each good item, or undefined if its connection broke. */
  answers = new Map();
  rolledBack = 0;
  replicas = [];
  #sent = 0;
  #clients = [];

  constructor(refused) {
    this.refused = refused;
  }

  start(replicas) {
    this.replicas = replicas;
    this.#clients = Array.from({ length: CLIENTS }, () => this.#send());
  }

  async more(orders) {
    const goal = this.#sent + orders;
    await eventually(() => assert.ok(this.#sent >= goal));
  }

  async stop() {
    this.replicas = [];
    await Promise.all(this.#clients);
  }

  async #send() {
    while (this.replicas.length > 0) {
      const number = this.#sent++;
      const isRefused = number % 3 === 0;
      const item = isRefused ? this.refused[Math.floor(number / 6) % this.refused.length] : `item ${number}`;
      const status = await this.replicas[number % this.replicas.length].order(item).catch(() => undefined);
      if (isRefused) this.rolledBack++;
      else this.answers.set(item, status);
      // Without a pause, the orders would outrun the workers and starve a replica that starts.
      await sleep(systemRuntime, 200, { keepAlive: true });
    }
  }
}
