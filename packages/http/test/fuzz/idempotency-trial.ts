/** Sends random requests with few keys to three replicas, which crash at any statement, while time passes and keys are pruned. */
import assert from 'node:assert/strict';
import { seededRandom } from '@quorate/runtime';
import type { Dialect, SqlDatabase, SqlTransaction } from '@quorate/sql';
import { createIdempotency, type Idempotency, pruneIdempotencyKeys } from '../../src/index.js';
import { type Answer, type Attempt, Oracle } from './idempotency-oracle.js';

type Plan = Omit<Attempt, 'answer' | 'isReplay'>;
type Pick = <T>(values: readonly T[]) => T;

const ROUNDS = 25;
const HOUR_MS = 3_600_000;
/** Each replica keeps its keys for another time. None is a multiple of the step. */
const KEEP_HOURS = [24, 49, 1_001];
const STEP_HOURS = 10;
/** Pairs that a collation, a character set or a careless join would make one. */
const SCOPES = ['ann', 'Ann', 'ann ', 'annk', '🧾', '🧿'];
const KEYS = ['k1', 'K1', '1', 'a "b\\'];
const CONTENTS = [
  ...Array.from({ length: 6 }, () => ['POST', '/orders', '{"n":1}'] as const),
  ['POST', '/orders', '{"n":2}'],
  ['POST', '/orders', ''],
  ['PATCH', '/orders', '{"n":1}'],
  ['POST', '/orders?dry', '{"n":1}'],
  ['POST', '/refunds', '{"n":1}'],
] as const;
const FAULTS = [
  'statement 1',
  'statement 2',
  'statement 3',
  'handler',
  'stream',
  'before commit',
  'after commit',
];

class Crash extends Error {}

/** Runs one seed on a database of `openDatabase`, and returns how often each answer came. */
export async function idempotencyTrial(
  db: SqlDatabase<Dialect>,
  seed: number,
): Promise<Record<string, number>> {
  const random = seededRandom(seed);
  const pick: Pick = (values) => values[Math.floor(random() * values.length)] as never;
  await db.query('delete from quorate_idempotency_key');
  await db.query('delete from effect');
  const oracle = new Oracle();
  const counts: Record<string, number> = {};
  const replicas = new Map(KEEP_HOURS.map((hours) => [hours, replica(db, hours)]));

  async function round(plans: readonly Plan[]): Promise<Attempt[]> {
    const attempts = await Promise.all(
      plans.map((plan) =>
        // A request that crashes has a process of its own.
        send(
          (plan.fault === undefined ? replicas.get(plan.keepHours) : undefined) ??
            replica(crashing(db, plan.fault), plan.keepHours),
          plan,
        ),
      ),
    );
    const { rows } = await db.query<{ name: string }>('select name from effect');
    await db.query('delete from effect');
    oracle.judge(
      attempts,
      rows.map(({ name }) => name),
      db.dialect === 'mysql',
    );
    for (const { answer, isReplay } of attempts) {
      const kind = isReplay ? 'replayed' : String(answer?.status ?? 'crashed');
      counts[kind] = (counts[kind] ?? 0) + 1;
    }
    return attempts;
  }

  for (let number = 0; number < ROUNDS; number++) {
    const hot = { scope: pick(SCOPES), key: pick(KEYS) };
    await round(
      Array.from({ length: pick([1, 1, 2, 3, 5]) }, (_, index) => ({
        ...planOf(`${String(seed)}-${String(number)}-${String(index)}`, pick),
        ...(random() < 0.6 && hot),
      })),
    );
    if (random() > 0.15) continue;
    await db.query(
      `update quorate_idempotency_key set expires_at = expires_at - ${String(STEP_HOURS * HOUR_MS)}`,
    );
    assert.equal(await pruneIdempotencyKeys(db, { batchSize: pick([1, 2, 100]) }), oracle.age(STEP_HOURS));
  }
  // No effect is left without its answer.
  for (const owner of oracle.owners) {
    const [repeat] = await round([{ ...owner, name: `${owner.name} again`, fault: undefined }]);
    assert.equal(repeat?.isReplay, true, `the answer of ${owner.name} is lost`);
  }
  return counts;
}

function planOf(name: string, pick: Pick): Plan {
  const status = pick([200, 201, 201, 201, 204, 303, 402, 503]);
  const bytes = Array.from({ length: status === 204 ? 0 : pick([0, 1, 7, 300]) }, () =>
    pick([0, 10, 39, 92, 128, 255]),
  );
  const cookies = [`a=${name}; Expires=Mon, 21 Oct 2030 07:28:00 GMT`, 'b=2'].slice(0, pick([0, 1, 2]));
  return {
    name,
    scope: pick(SCOPES),
    key: pick(KEYS),
    content: pick(CONTENTS),
    keepHours: pick(KEEP_HOURS),
    planned: { status, cookies, label: `${name}, "ÿ\\`, body: Buffer.from(bytes).toString('hex') },
    fault: pick([true, false, false]) ? pick(FAULTS) : undefined,
  };
}

function replica(db: SqlDatabase<Dialect>, keepHours: number): Idempotency {
  return createIdempotency({ db, keepMs: keepHours * HOUR_MS });
}

/** The database of a process that ends at `fault`, so that the server rolls its transaction back. */
function crashing(db: SqlDatabase<Dialect>, fault: string | undefined): SqlDatabase<Dialect> {
  const reach = (point: string): void => {
    if (point === fault) throw new Crash();
  };
  const counted = (tx: SqlTransaction<Dialect>, statements = 0): SqlTransaction<Dialect> => ({
    dialect: tx.dialect,
    savepoint: (work) => tx.savepoint(work),
    async query<Row>(text: string, values?: readonly unknown[]) {
      const result = await tx.query<Row>(text, values);
      reach(`statement ${String(++statements)}`);
      return result;
    },
  });
  return {
    dialect: db.dialect,
    query: (...parameters) => db.query(...parameters),
    session: (...parameters) => db.session(...parameters),
    async transaction(work, options) {
      const result = await db.transaction(async (tx) => {
        const own = await work(counted(tx));
        reach('before commit');
        return own;
      }, options);
      reach('after commit');
      return result;
    },
  };
}

async function send(idempotency: Idempotency, plan: Plan): Promise<Attempt> {
  const [method, path, body] = plan.content;
  const headers = { 'idempotency-key': JSON.stringify(plan.key) };
  try {
    const request = new Request(`http://shop.test${path}`, { method, headers, body });
    const response = await idempotency.run(request, { scope: plan.scope }, async (tx, copy) => {
      assert.equal(await copy.text(), body);
      await tx.query(`insert into effect values ('${plan.name}')`);
      if (plan.fault === 'handler') throw new Crash();
      return responseOf(plan);
    });
    const answer: Answer = {
      status: response.status,
      cookies: response.headers.getSetCookie(),
      label: response.headers.get('x-label'),
      body: Buffer.from(await response.arrayBuffer()).toString('hex'),
    };
    return { ...plan, answer, isReplay: response.headers.has('idempotent-replayed') };
  } catch (error) {
    if (error instanceof Crash) return { ...plan, answer: undefined, isReplay: false };
    throw error;
  }
}

function responseOf({ planned, fault }: Plan): Response {
  const bytes = Buffer.from(planned.body, 'hex');
  const chunks = [bytes.subarray(0, 3), bytes.subarray(3)];
  const stream = new ReadableStream<Uint8Array>({
    pull(controller) {
      const chunk = chunks.shift();
      if (chunk !== undefined) controller.enqueue(chunk);
      else if (fault === 'stream') controller.error(new Crash());
      else controller.close();
    },
  });
  if (planned.status === 204 && fault === 'stream') throw new Crash();
  const headers = [
    ['x-label', planned.label ?? ''],
    ...planned.cookies.map((cookie) => ['set-cookie', cookie]),
  ];
  return new Response(planned.status === 204 ? null : stream, { status: planned.status, headers });
}
