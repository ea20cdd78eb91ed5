import { seededRandom } from '@quorate/runtime';
import { testSeeds } from '@quorate/simulator';
import { expect, it } from 'vitest';
import { barrierRows, barrierVerdict, isSuspended } from '../../src/core/barrier.js';
import { afterLostLeases } from '../../src/core/lost-leases.js';
import {
  advanceSaga,
  initialSaga,
  isSagaOver,
  resumeSaga,
  type SagaCommand,
  type SagaEvent,
  type SagaMachine,
  type SagaOp,
  type SagaOrder,
  type SagaRecord,
  type SagaTransition,
  type StepPlan,
  type StepResult,
} from '../../src/core/saga.js';

/**
 * Coordinators, participants and a database in one thread, without clocks: whatever may happen next is in one list,
 * and chance picks from it.
 *
 * Faults: a coordinator crashes between any two steps and forgets everything; it stalls, so that its lease runs out
 * and another one claims, and then goes on as if nothing had happened; calls arrive late, twice, out of order, and long after
 * the saga's end; answers are lost; steps refuse; participants fail before or after their effect; hooks fail; people cancel.
 */
class World {
  readonly #random: () => number;
  readonly plan: readonly StepPlan[];
  /** The database's row. */
  record: SagaRecord;
  #fence = 0;
  #attempts = 0;
  #claimable = true;
  #late = false;
  #now = 0;
  readonly #orders: SagaOrder[] = [];
  /** The number of times that a hook was committed. */
  hooks = 0;
  /** The effects in order, such as `run a`. */
  readonly effects: string[] = [];
  /** Steps whose compensation has used up its attempts at some time. */
  readonly stuck = new Set<string>();
  readonly #barrier = new Map<string, string>();
  readonly #refusals = new Set<string>();
  readonly #pending: (() => void)[] = [];
  #faulty = true;

  constructor(seed: number) {
    this.#random = seededRandom(seed);
    this.plan = this.#drawPlan();
    this.record = initialSaga(this.plan);
  }

  /** Up to four stages of up to three steps at a time; perhaps one stage is a pivot. */
  #drawPlan(): StepPlan[] {
    const plan: StepPlan[] = [];
    const stages = 1 + this.#below(4);
    const pivotAt = this.#chance(0.4) ? this.#below(stages) : stages;
    let after: string[] = [];
    for (let stage = 0; stage < stages; stage++) {
      const pivot = stage === pivotAt;
      const width = pivot || this.#chance(0.6) ? 1 : 2 + this.#below(2);
      const names = Array.from({ length: width }, (_, at) => `${'abcd'[stage] ?? ''}${String(at)}`);
      const compensable = stage < pivotAt;
      for (const name of names)
        plan.push({ name, after, compensable, pivot, attempts: 3, compensationAttempts: 4 });
      after = names;
    }
    return plan;
  }

  /** Runs with faults for a while, then without until nothing is left to do. */
  run(): void {
    for (let step = 0; step < 300; step++) {
      this.#now++;
      if (this.#chance(0.03)) this.#claimable = true;
      if (this.#chance(0.003)) this.#late = true;
      if (this.#chance(0.003)) this.#orders.push({ type: 'cancel' });
      if (this.#claimable && this.#chance(0.2)) this.#claim();
      this.#deliverOne();
    }
    this.#faulty = false;
    for (let round = 0; round < 200 && !isSagaOver(this.record.status); round++) {
      this.#now += 100;
      // People see to what is stuck.
      if (this.record.status === 'stuck') this.#orders.push({ type: 'retry' });
      this.#claim();
      while (this.#pending.length > 0) this.#deliverOne();
    }
    while (this.#pending.length > 0) this.#deliverOne();
  }

  #claim(): void {
    if (isSagaOver(this.record.status)) return;
    this.#claimable = false;
    const fence = ++this.#fence;
    this.#attempts++;
    const coordinator = { dead: false, machine: undefined as SagaMachine | undefined };
    const apply = (transition: SagaTransition): void => {
      coordinator.machine = transition.machine;
      for (const [name, { state }] of Object.entries(transition.machine.record.steps))
        if (state === 'stuck') this.stuck.add(name);
      for (const command of transition.commands) execute(command);
    };
    const tell = (event: SagaEvent): void => {
      if (coordinator.dead || coordinator.machine === undefined) return;
      apply(advanceSaga(coordinator.machine, event, this.#now));
    };
    const execute = (command: SagaCommand): void => {
      switch (command.type) {
        case 'interrupt':
          return;
        case 'read-mail':
          this.#later(() => {
            const orders = this.#orders.slice(coordinator.machine?.record.read);
            tell({ type: 'mail', orders, read: this.#orders.length });
            tell({ type: 'mail-read' });
          });
          return;
        case 'wait':
          this.#later(() => {
            this.#now = Math.max(this.#now, command.untilMs);
            tell({ type: 'due' });
          });
          return;
        case 'invoke':
          for (const step of command.steps) {
            this.#call(command.op, step, (result) => {
              tell({ type: 'returned', op: command.op, step, result });
            });
          }
          return;
        case 'store':
          this.#later(() => {
            if (coordinator.dead) return;
            const diesBefore = this.#fault(0.05);
            if (diesBefore || fence !== this.#fence || isSagaOver(this.record.status)) {
              coordinator.dead = true;
              return;
            }
            if (command.why === 'end' && this.#fault(0.2)) {
              tell({ type: 'end-failed', untilMs: this.#now });
              return;
            }
            this.record = command.record;
            this.#attempts = command.why === 'retry' ? 0 : 1;
            if (command.why === 'end') this.hooks++;
            if (command.why === 'retry') this.#claimable = true;
            // The write takes effect, but the process dies before it knows.
            coordinator.dead = this.#fault(0.05);
            tell({ type: 'stored' });
          });
      }
    };
    const claim = {
      nowMs: this.#now,
      late: this.#late,
      orders: this.#orders.slice(this.record.read ?? 0),
      read: this.#orders.length,
    };
    const { record } = afterLostLeases(this.record, { count: this.#attempts - 1, survivors: [] });
    apply(resumeSaga(this.plan, record, claim));
    if (this.#fault(0.05)) {
      this.#later(() => {
        tell({ type: 'deadline' });
      });
    }
  }

  #call(op: SagaOp, step: string, answer: (result: StepResult) => void): void {
    const lost: StepResult = { outcome: 'failed', error: 'timeout', retryMs: 5 };
    for (let copies = this.#fault(0.3) ? 2 : 1; copies > 0; copies--) {
      this.#later(() => {
        const result = this.#participate(op, step);
        this.#later(() => {
          answer(this.#fault(0.2) ? lost : result);
        });
      });
    }
    // The coordinator gives up waiting, and the call arrives all the same.
    if (this.#fault(0.2)) {
      this.#later(() => {
        answer(lost);
      });
    }
  }

  #participate(op: SagaOp, step: string): StepResult {
    if (this.#fault(0.1)) return { outcome: 'failed', error: 'down', retryMs: 5 };
    const inserted = barrierRows(op).filter((row) => !this.#barrier.has(`${step} ${row}`));
    // A refusal rolls the participant's transaction back, and its row of the barrier with it. It is a definite no.
    if (op === 'run' && inserted.length > 0 && (this.#refusals.has(step) || this.#fault(0.05))) {
      if (this.#mayRefuse(step)) {
        this.#refusals.add(step);
        return { outcome: 'refused', error: 'no', retryMs: 5 };
      }
    }
    for (const row of inserted) this.#barrier.set(`${step} ${row}`, op);
    const verdict = barrierVerdict(inserted.length);
    if (verdict === 'execute') this.effects.push(`${op} ${step}`);
    if (verdict === 'occupied' && isSuspended(op, this.#barrier.get(`${step} ${op}`) ?? ''))
      return { outcome: 'refused', error: 'suspended', retryMs: 5 };
    return this.#fault(0.1)
      ? { outcome: 'failed', error: 'answer lost', retryMs: 5 }
      : { outcome: 'succeeded' };
  }

  /** After the pivot a refusal is only a failure, so there the business says yes in the end. */
  #mayRefuse(step: string): boolean {
    const pivot = this.plan.findIndex((one) => one.pivot);
    return this.#faulty || pivot < 0 || this.plan.findIndex(({ name }) => name === step) <= pivot;
  }

  #later(run: () => void): void {
    this.#pending.push(run);
  }

  #deliverOne(): void {
    if (this.#pending.length === 0) return;
    const [run] = this.#pending.splice(this.#below(this.#pending.length), 1);
    run?.();
  }

  #below(bound: number): number {
    return Math.floor(this.#random() * bound);
  }

  #chance(probability: number): boolean {
    return this.#random() < probability;
  }

  #fault(probability: number): boolean {
    return this.#faulty && this.#chance(probability);
  }
}

it('completes or undoes every saga, over thousands of runs of crashes, stalls, duplicates and late calls', () => {
  const seen = { completed: 0, compensated: 0, undone: 0, pivot: 0 };
  const { from, count } = testSeeds(6_000);
  // In 85002459, a compensation takes effect after it has got stuck.
  for (const seed of [85_002_459, ...Array.from({ length: count }, (_, at) => from + at)]) {
    const world = new World(seed);
    world.run();
    const { plan, effects } = world;
    const { status } = world.record;
    const what = `seed ${String(seed)}, ${status}: ${effects.join(', ')}`;
    if (!isSagaOver(status)) expect.fail(`${what}: it hangs`);
    seen[status]++;
    expect(world.hooks, `${what}: the end is committed once`).toBe(1);
    const at = (effect: string): number => effects.indexOf(effect);
    for (const { name, after, pivot } of plan) {
      const own = effects.filter((effect) => effect.endsWith(` ${name}`));
      if (status === 'completed') expect(own, what).toEqual([`run ${name}`]);
      else if (own.length > 0) {
        expect(own, what).toEqual([`run ${name}`, `compensate ${name}`]);
        seen.undone++;
      }
      if (status === 'completed' && pivot) seen.pivot++;
      // Steps run in the order of the plan, and are undone in reverse. A stuck compensation holds up no other.
      for (const earlier of after) {
        if (own.length === 0) continue;
        expect(at(`run ${earlier}`), what).toBeLessThan(at(`run ${name}`));
        if (own.length === 2 && !world.stuck.has(name))
          expect(at(`compensate ${name}`), what).toBeLessThan(at(`compensate ${earlier}`));
      }
    }
  }
  // In a full run, the faults leave room for every end.
  if (count < 6_000) return;
  for (const [what, times] of Object.entries(seen)) expect(times, what).toBeGreaterThan(300);
});
