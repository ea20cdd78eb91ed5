// Random removals and erasures beside two workers that are replaced now and then. The oracle is a ledger of what handlers saw
// and what the calls answered, and a search for each person's address in all tables.
import assert from 'node:assert/strict';
import { seededRandom, sleep, systemRuntime } from '@quorate/runtime';
import { defineSaga, defineTask, NonRetryableError, type Quorate, quorate } from 'quorate';
import { findMessages } from 'quorate/outbox';
import { type Kind, openDatabase } from './databases.js';

const TOPICS = ['quick', 'narrow', 'limited'];
const PEOPLE = ['ann', 'bob', 'cy'];
const ROLLBACK = new Error('rolled back');

interface Job {
  readonly id: string;
  readonly address: string;
  readonly failures: number;
  readonly ms: number;
}

interface Entry {
  readonly topic: string;
  starts: number;
  running: number;
  end?: 'done' | 'dead';
  /** The number of starts when it was removed. */
  removedAt?: number;
  wasToldRunning?: true;
}

/** Throws if the ledger and the answers differ. Returns how often each answer came. */
export async function erasureTrial(kind: Kind, seed: number, steps = 120): Promise<Record<string, number>> {
  const random = seededRandom(seed);
  const pick = <T>(from: readonly T[]): T => from[Math.floor(random() * from.length)] as T;
  const ledger = new Map<string, Entry>();
  const entry = (id: string): Entry => ledger.get(id) ?? assert.fail(`${id} was never published`);
  const counts: Record<string, number> = { removed: 0, running: 0, missing: 0, cleared: 0, erased: 0 };
  const count = (what: string, by = 1): void => void (counts[what] = (counts[what] ?? 0) + by);
  const ran = new Map<string, number>();

  const topic = {
    async handle({ payload, attempts }: { payload: unknown; attempts: number }) {
      const job = payload as Job;
      entry(job.id).starts++;
      entry(job.id).running++;
      await sleep(systemRuntime, job.ms);
      entry(job.id).running--;
      if (attempts < job.failures) throw new Error(`451 try ${job.address} later`);
      entry(job.id).end = 'done';
    },
    onFailed: ({ payload }: { payload: unknown }) => void (entry((payload as Job).id).end = 'dead'),
    maxAttempts: 2,
    afterDead: 'continue-key',
    backoff: { minMs: 30, maxMs: 30 },
  } as const;
  const work = async ({ id, address, failures, ms }: Job): Promise<string> => {
    ran.set(id, (ran.get(id) ?? 0) + 1);
    await sleep(systemRuntime, ms);
    if (failures > 1) throw new NonRetryableError(`550 no such user ${address}`);
    return address.repeat(failures > 0 ? 200 : 1);
  };
  const task = defineTask('mail', work);
  const saga = defineSaga('signup', (s, job: Job) => s.child('welcome', task, { input: job }));

  await using database = await openDatabase(kind);
  const shared = {
    ...database.options,
    sagas: [task, saga],
    retention: false,
    onError: () => undefined,
  } as const;
  const startWorker = (): Promise<Quorate> =>
    quorate({
      ...shared,
      events: {
        quick: topic,
        narrow: { ...topic, localConcurrency: 1 },
        limited: { ...topic, concurrency: 2 },
      },
      relay: { leaseMs: 3_000, pollMs: 20, keepPublishedMs: 3_600_000 },
      coordinator: { pollMs: 50 },
    });
  await using web = await quorate({ ...shared, start: false });
  const workers = [await startWorker(), await startWorker()];
  const begun: { definition: typeof task | typeof saga; job: Job }[] = [];

  const newJob = (person: string, id: string): Job => {
    return {
      id,
      address: `${person}@example.com`,
      failures: pick([0, 0, 0, 1, 2]),
      ms: pick([0, 5, 40, 150]),
    };
  };
  /** Runs a removal alone, or in a transaction. Undefined if that was rolled back. */
  async function inSomeWay<T>(
    name: string,
    call: (options: { tx?: never }) => Promise<T>,
  ): Promise<T | undefined> {
    const way = pick(['alone', 'committed', 'rolled back']);
    if (way === 'alone') return call({});
    if (kind === 'sqlite') await web.topics.allowRemoval(name);
    const inTransaction = web.db.transaction(async (tx) => {
      const answer = await call({ tx: tx as never });
      await sleep(systemRuntime, 10);
      if (way === 'rolled back') throw ROLLBACK;
      return answer;
    });
    return inTransaction.catch((error: unknown) =>
      error === ROLLBACK ? undefined : assert.ifError(error),
    ) as Promise<T>;
  }

  const actions = {
    async publish(step: number) {
      const [name, person] = [pick(TOPICS), pick(PEOPLE)];
      const messages = [0, 1, 2].map((at) => {
        const id = `e${step}.${at}`;
        ledger.set(id, { topic: name, starts: 0, running: 0 });
        return { id, topic: name, key: person, payload: newJob(person, id), delayMs: pick([0, 0, 0, 80]) };
      });
      await web.db.transaction((tx) => web.outbox.publish(tx, messages));
    },
    async begin(step: number) {
      const person = pick(PEOPLE);
      const one = { definition: pick([task, saga]), job: newJob(person, `t${step}`) };
      await web.coordinator.begin(one.definition, { id: one.job.id, input: one.job, labels: { person } });
      begun.push(one);
    },
    async remove() {
      const id = pick([...ledger.keys()].slice(-6)) as string | undefined;
      if (id === undefined) return;
      const own = entry(id);
      const answer = await inSomeWay(own.topic, (options) => web.topics.remove(own.topic, id, options));
      if (answer !== undefined) count(answer);
      if (answer === 'running') own.wasToldRunning = true;
      if (answer !== 'removed') return;
      assert.deepEqual([own.running, own.end, own.removedAt], [0, undefined, undefined], `${id} was removed`);
      own.removedAt = own.starts;
    },
    async clear() {
      const name = pick(TOPICS);
      count('cleared', (await inSomeWay(name, (options) => web.topics.clear(name, options))) ?? 0);
    },
    pause: () => web.topics[pick(['pause', 'resume', 'resume'] as const)](pick(TOPICS)),
    async erase() {
      const { erased } = await web.erase(pick([{ key: 'ann' }, { labels: { person: 'ann' } }]));
      count('erased', erased.events + erased.sagas);
    },
    async deploy() {
      workers.push(await startWorker());
      await workers.shift()?.close();
    },
  };
  const weights = { publish: 12, begin: 4, remove: 14, clear: 1, pause: 2, erase: 2, deploy: 1 };
  const alphabet = Object.entries(weights).flatMap(([name, times]) => Array<string>(times).fill(name));

  try {
    for (let step = 0; step < steps; step++) await actions[pick(alphabet) as keyof typeof actions](step);
    for (const name of TOPICS) await web.topics.resume(name);
    const isBusy = async (): Promise<boolean> =>
      (await findMessages(web.db, { limit: 10_000 })).some(({ state }) => state !== 'dead') ||
      (await web.coordinator.list({ unfinished: true })).length > 0;
    for (let polls = 0; await isBusy(); polls++)
      await sleep(systemRuntime, polls < 600 ? 100 : assert.fail('work is left'));

    for (const [id, { starts, end, removedAt, wasToldRunning }] of ledger) {
      if (removedAt !== undefined)
        assert.deepEqual([starts, end], [removedAt, undefined], `${id} ran after its removal`);
      else if (wasToldRunning) assert.ok(starts > 0, `${id} was said to run`);
    }
    const unended = [...ledger.values()].filter(({ end }) => end === undefined).length;
    assert.equal(unended, (counts['removed'] ?? 0) + (counts['cleared'] ?? 0), 'the events that never ended');

    // Relays delete ended blocks by themselves.
    const bobs = async (): Promise<string[]> =>
      (await database.tablesWith('bob@example.com')).filter((name) => !name.endsWith('key_block'));
    const others = await bobs();
    const { living } = await web.erase({ key: 'ann', labels: { person: 'ann' } });
    assert.deepEqual(living, { events: [], sagas: [], schedules: [] });
    assert.deepEqual(await database.tablesWith('ann@example.com'), []);
    assert.deepEqual(await bobs(), others);
    for (const { definition, job } of begun) {
      assert.equal((await web.coordinator.begin(definition, { id: job.id, input: job })).created, false);
      const kept = job.address.startsWith('ann') ? null : job;
      assert.deepEqual((await web.coordinator.status(job.id))?.input, kept);
      assert.ok(ran.has(job.id), `${job.id} has run`);
    }
    return counts;
  } finally {
    await Promise.all(workers.map((one) => one.close()));
  }
}
