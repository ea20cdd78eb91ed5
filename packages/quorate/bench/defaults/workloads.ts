/** The work that a service does when the benchmark asks for it, and the checks that all of it was done. */
import { strict as assert } from 'node:assert';
import { sleep, systemRuntime } from '@quorate/runtime';
import type { Pool } from 'pg';
import { type Contender, type Events, type Placed, STEPS } from './contract.js';

const NOTE = 'n'.repeat(170);
const PUBLISHED_AT_ONCE = 500;
const WAIT_MS = 60_000;

/** Milliseconds on a clock that all processes of the machine share. */
export const now = (): number => Number(process.hrtime.bigint() / 1_000n) / 1_000;

/** The calls that the library made of the service's handler and steps. */
export class Ledger {
  readonly handledAt = new Map<string, number>();
  readonly steps = new Map<string, number[]>();
  lastHandledAt = 0;

  readonly handle = ({ id, note }: Placed): void => {
    // Nothing crashes here, so a repeat would be work that the other contenders did not do.
    if (note !== NOTE || this.handledAt.has(id)) throw new Error(`the event ${id} was changed or repeated`);
    this.handledAt.set(id, (this.lastHandledAt = now()));
  };

  readonly runStep = (id: string, step: number): Promise<number> => {
    this.steps.set(id, [...(this.steps.get(id) ?? []), step]);
    return Promise.resolve(step);
  };
}

/** An event, and the time at which the commit of its transaction was sent. */
export interface Commit {
  readonly id: string;
  readonly at: number;
}

/** The commands of a service. Those that apply load return a rate per second. */
export class Workloads {
  #lastId = 0;
  /** The number of events that this process must handle. */
  #events = 0;
  #orders = 0;
  #sagas = 0;

  constructor(
    private readonly contender: Contender,
    private readonly ledger: Ledger,
    private readonly pool: Pool,
  ) {}

  /** Stores one order together with its event. */
  async order(): Promise<Commit> {
    const event = this.#newEvent();
    let at = 0;
    await this.#queue.transaction(async (tx) => {
      await tx.query('insert into orders values ($1, $2)', [event.id, 100]);
      await tx.publish([event]);
      at = now();
    });
    return { id: event.id, at };
  }

  /** Stores orders at random times, `rate` a second on average, however long each takes. */
  async steadyOrders(rate: number, forMs: number): Promise<Commit[]> {
    const orders: Promise<Commit>[] = [];
    const end = now() + forMs;
    for (let at = now(); at < end; at -= (Math.log(1 - systemRuntime.random()) * 1_000) / rate) {
      await sleep(systemRuntime, Math.max(0, at - now()));
      orders.push(this.order());
    }
    return Promise.all(orders);
  }

  /** Returns the milliseconds from each commit, which any process may have made, to its handler. */
  async latencies(commits: readonly Commit[]): Promise<number[]> {
    this.#orders += commits.length;
    await this.#awaitEvents(commits.length);
    return commits.map(({ id, at }) => (this.ledger.handledAt.get(id) ?? assert.fail(`${id} is lost`)) - at);
  }

  async orders(width: number, forMs: number): Promise<number> {
    const start = now();
    const count = await repeat(width, forMs, () => this.order());
    this.#orders += count;
    await this.#awaitEvents(count);
    return perSecond(count, this.ledger.lastHandledAt - start);
  }

  async backlog(size: number): Promise<number> {
    let committedAt = 0;
    await this.#queue.transaction(async (tx) => {
      for (let left = size; left > 0; left -= PUBLISHED_AT_ONCE)
        await tx.publish(Array.from({ length: Math.min(left, PUBLISHED_AT_ONCE) }, () => this.#newEvent()));
      committedAt = now();
    });
    await this.#awaitEvents(size);
    return perSecond(size, this.ledger.lastHandledAt - committedAt);
  }

  async sagas(width: number, forMs: number): Promise<number> {
    const { sagas = assert.fail('this library has no sagas') } = this.contender;
    const total = STEPS.reduce<number>((sum, step) => sum + step, 0);
    const start = now();
    const count = await repeat(width, forMs, async () => {
      assert.equal(await sagas.run(`checkout-${++this.#sagas}`), total);
    });
    return perSecond(count, now() - start);
  }

  async locks(forMs: number): Promise<number> {
    const { lock = assert.fail('this library has no locks') } = this.contender;
    const start = now();
    return perSecond(await repeat(1, forMs, lock), now() - start);
  }

  /** Compares the ledger and the database with the work that was asked for. */
  async verify(): Promise<void> {
    const { events, sagas } = this.contender;
    if (events) {
      await this.#awaitEvents(0);
      const { rows } = await this.pool.query<{ id: string }>('select id from orders');
      assert.equal(rows.length, this.#orders);
      for (const { id } of rows) assert(this.ledger.handledAt.has(id), `the event of ${id} is lost`);
    }
    assert.equal(this.ledger.steps.size, this.#sagas);
    for (const steps of this.ledger.steps.values()) assert.deepEqual(steps, STEPS);
    if (sagas) await waitUntil('all sagas are stored', async () => (await sagas.completed()) === this.#sagas);
  }

  get #queue(): Events {
    return this.contender.events ?? assert.fail('this library has no events');
  }

  #newEvent(): Placed {
    return { id: `${process.pid}-${++this.#lastId}`, note: NOTE };
  }

  /** Also waits for the library's bookkeeping, so that none of it falls into the next contender's turn. */
  async #awaitEvents(more: number): Promise<void> {
    this.#events += more;
    await waitUntil('all events are handled', () => this.ledger.handledAt.size === this.#events);
    await waitUntil('all events are marked as handled', async () => (await this.#queue.unfinished()) === 0);
  }
}

const perSecond = (count: number, ms: number): number => (count * 1_000) / ms;

/** Calls `work` again and again from `width` callers, and returns the number of calls. */
async function repeat(width: number, forMs: number, work: () => Promise<unknown>): Promise<number> {
  const end = now() + forMs;
  let count = 0;
  const caller = async (): Promise<void> => {
    for (; now() < end; count++) await work();
  };
  await Promise.all(Array.from({ length: width }, caller));
  return count;
}

async function waitUntil(what: string, isSo: () => boolean | Promise<boolean>): Promise<void> {
  const end = now() + WAIT_MS;
  while (!(await isSo())) {
    assert(now() < end, `waited in vain until ${what}`);
    await sleep(systemRuntime, 25);
  }
}
