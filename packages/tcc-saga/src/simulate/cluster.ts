/** The processes that run a simulated saga, with the faults of their calls and writes. */
import { describeError } from '@quorate/runtime';
import type { Simulation, SimProcess } from '@quorate/simulator';
import { type AnySaga, BranchRefused, createCoordinator, type MemoryStore } from '@quorate/tcc-saga';
import { type DiagramEvent, type DiagramFormat, drawDiagram } from '../operations/diagram.js';
import { CALL_FAULTS, type Faults, WRITE_FAULTS } from './faults.js';
import { type CallContext, hasBody, wrapFunction } from './functions.js';
import { callsOf, type Turn, turnsOf } from './turns.js';
import { ALWAYS, type Life, type Tools } from './world-tools.js';

/** Deaths and partitions last longer than the lease, so that the other process takes over. */
const OUTAGE_MS = 3_000;
export const LONGEST_WAIT_MS = 60_000;

/** The errors with which a mistake in its function makes a saga stuck. */
const MISTAKE =
  /(?:NOT_DETERMINISTIC|DUPLICATE_STEP|STEP_NOT_AWAITED|BRANCH_NOT_FINISHED|CALL_OUTSIDE_FUNCTION|FUNCTION_STALLED|TOO_MANY_STEPS|FAILED_AFTER_PIVOT|CHILD_NOT_REGISTERED|INVALID_OPTION): .*/;

/** Late calls arrive after this time at the latest. */
export const LATEST_MS = 20_000;

/** Two processes with a coordinator each, on one store. */
export class Cluster {
  /** Calls that no process waits for. */
  underWay = 0;
  /** The steps that a function has asked for after its pivot, where it cannot turn. */
  readonly #final = new Set<string>();
  /** The time until which a process cannot reach the database. */
  readonly #cutUntilMs = new Map<string, number>();

  constructor(
    private readonly simulation: Simulation,
    private readonly sagas: readonly AnySaga[],
    private readonly store: MemoryStore,
    private readonly faults: Faults,
    private readonly tools: Tools,
    private readonly log: Log,
    private readonly cancel: (id: string) => void,
  ) {}

  start(): void {
    for (const id of ['one', 'two']) this.simulation.node(id, (process) => this.#boot(process));
  }

  #boot(process: SimProcess): void {
    const life: Life = { alive: true };
    const kill = (why: string): void => {
      life.alive = false;
      this.log.note(process.id, `killed ${why}`);
      process.exit();
      this.simulation.after(OUTAGE_MS, () => {
        const node = this.simulation.nodes.get(process.id);
        if (node?.up === false) node.start();
      });
    };
    const runtime = process.runtime;
    const coordinator = createCoordinator({
      db: this.store.behind(async (what, access) => {
        const fault = what === 'store' ? this.#next(WRITE_FAULTS, `${process.id} writes`) : undefined;
        if (fault === 'cut off') this.#cutOff(process.id);
        // The request arrives whatever happens to the process; the answer does not.
        await this.simulation.sleep(
          Math.max(1, (this.#cutUntilMs.get(process.id) ?? 0) - this.simulation.nowMs),
        );
        if (fault === 'killed before') kill('before its write');
        if (!life.alive) return new Promise(() => undefined);
        const result = await access();
        if (fault === 'killed after') kill('after its write');
        await new Promise<void>((resolve) => runtime.setTimer(1, resolve));
        if (fault === 'answer lost') throw new Error('the answer of the database was lost');
        return result;
      }),
      definitions: this.sagas.map((saga) => this.#faulty(saga, process.id, life, kill)),
      runtime,
      owner: process.id,
      leaseMs: 1_000,
      pollMs: 500,
      onError: (error) => {
        const text = describeError(error);
        if (text.includes('is stuck after')) this.log.verdict ??= MISTAKE.exec(text)?.[0];
      },
    });
    coordinator.start();
  }

  /** Holds up the requests of a process to the database: they arrive when its leases have ended. */
  #cutOff(process: string): void {
    this.log.note(process, 'cut off from the database');
    this.#cutUntilMs.set(process, this.simulation.nowMs + OUTAGE_MS);
  }

  /** The definition as one process runs it. */
  #faulty(saga: AnySaga, process: string, life: Life, kill: (why: string) => void): AnySaga {
    if (hasBody(saga))
      return wrapFunction(saga, {
        seen: (step, reversible) => {
          const steps = [{ ...step, compensable: step.compensable && reversible }];
          for (const call of callsOf({ steps })) this.log.possible.add(call);
          if (reversible) this.log.turns.set(step.name, turnsOf({ steps }));
          else this.#final.add(step.name);
        },
        call: (step, context, work) => this.#call(process, step, life, kill, context, work),
        transact: (step, context, work) => this.#transact(process, step, context, work),
        longestWaitMs: LONGEST_WAIT_MS,
      });
    const steps = saga.steps.map((step): typeof step => {
      const { wait } = step;
      if (wait?.for === 'delay')
        return {
          ...step,
          wait: { ...wait, delayMs: (scope) => Math.min(wait.delayMs(scope), LONGEST_WAIT_MS) },
        };
      if (wait?.timeoutMs !== undefined)
        return { ...step, wait: { ...wait, timeoutMs: Math.min(wait.timeoutMs, LONGEST_WAIT_MS) } };
      if (wait !== undefined) return step;
      const { run, compensate } = step;
      const wrap =
        <Context extends { readonly gid: string; readonly op: string }>(
          work: (context: Context) => unknown,
        ) =>
        (context: Context) =>
          this.#call(process, step.name, life, kill, context, () => work(context));
      return {
        ...step,
        run: wrap(run),
        compensate: typeof compensate === 'function' ? wrap(compensate) : compensate,
      };
    });
    return { ...saga, steps };
  }

  /** A transaction that fails is rolled back, so here it does nothing. */
  #transact(process: string, step: string, context: CallContext, work: () => unknown): Promise<unknown> {
    const turn = this.#turnAt(step, context);
    this.log.note(process, `${context.op} ${step} (${context.gid}) in a transaction`);
    return this.tools.during(ALWAYS, async () => {
      await this.tools.delay();
      if (turn === 'refuses') throw new BranchRefused('the simulation says no');
      if (turn === 'fails') throw new Error('the transaction was rolled back');
      this.log.calls.add(`${context.op} ${step}`);
      return work();
    });
  }

  /** The turn that hits this call. A cancellation is sent here. */
  #turnAt(step: string, { gid, op }: CallContext): Turn['kind'] | undefined {
    const { turn } = this.faults;
    if (op !== 'run' || turn?.step !== step || this.#final.has(step)) return undefined;
    if (turn.kind === 'is cancelled') this.cancel(gid);
    return turn.kind;
  }

  async #call(
    process: string,
    step: string,
    life: Life,
    kill: (why: string) => void,
    { gid, op }: CallContext,
    work: () => unknown,
  ): Promise<unknown> {
    const { log, simulation, tools } = this;
    const what = `${op} (${gid})`;
    const turn = this.#turnAt(step, { gid, op });
    const fault = this.#next(CALL_FAULTS, `${op} ${step} of ${gid}`);
    const within = (caller: Life): Promise<unknown> =>
      tools.during(caller, async () => {
        await tools.delay();
        if (turn === 'refuses') throw new BranchRefused('the simulation says no');
        log.calls.add(`${op} ${step}`);
        return work();
      });
    if (fault === 'request lost') {
      log.message(process, step, `${what}, lost`, { lost: true });
      throw new Error('the request was lost');
    }
    const alone = async (): Promise<void> => {
      this.underWay++;
      // Nobody hears how it ends.
      await within(ALWAYS).catch(() => undefined);
      this.underWay--;
    };
    if (fault === 'late') {
      log.message(process, step, `${what}, held up`, { lost: true });
      this.underWay++;
      simulation.after(simulation.random() * LATEST_MS, () => {
        log.note(step, `the held up ${what} arrives`);
        void alone();
        this.underWay--;
      });
      throw new Error('no answer came in time');
    }
    log.message(process, step, what);
    if (fault === 'killed') {
      // The service does its work all the same.
      void alone();
      kill(`while it waits for ${step}`);
      return new Promise(() => undefined);
    }
    if (fault === 'doubled') {
      log.message(process, step, `${what}, again`);
      void alone();
    }
    try {
      const answer = await within(life);
      if (fault === 'cut off') {
        // The step returns after its lease.
        this.#cutOff(process);
        await simulation.sleep(OUTAGE_MS);
        if (!life.alive) return await new Promise(() => undefined);
      }
      if (fault !== 'answer lost' && turn !== 'fails') {
        log.message(step, process, 'done', { answer: true });
        return answer;
      }
    } catch (error) {
      const refused = error instanceof BranchRefused;
      const answer = refused ? `refused: ${error.reason}` : `failed: ${describeError(error)}`;
      log.message(step, process, answer, { answer: true });
      throw error;
    }
    log.message(step, process, 'done, answer lost', { answer: true, lost: true });
    throw new Error('the answer was lost');
  }

  /** Counts the calls and writes, and returns the fault that hits this one. */
  #next<Fault extends string>(faults: readonly Fault[], what: string): Fault | undefined {
    const armed = this.faults.armed.get(this.log.points++);
    if (armed === undefined) return undefined;
    const fault = faults[armed.choice % faults.length];
    armed.show(`${what}: ${fault ?? ''}`);
    return fault;
  }
}

/** The events of a run, for its diagram. */
export class Log {
  /** The calls that reached the user's code. */
  readonly calls = new Set<string>();
  /** The calls that functions have asked for, and the turns that they could take at each step. */
  readonly possible = new Set<string>();
  readonly turns = new Map<string, Turn[]>();
  /** The number of calls and writes so far. */
  points = 0;
  /** The verdict of the world's check, or the mistake of a function. */
  verdict: string | undefined;
  readonly #events: DiagramEvent[] = [];
  readonly #participants = new Set(['one', 'two']);

  message(from: string, to: string, text: string, kind: { answer?: boolean; lost?: boolean } = {}): void {
    this.#participants.add(from).add(to);
    this.#events.push({ from, to, text, ...kind });
  }

  note(over: string, text: string): void {
    this.#participants.add(over);
    this.#events.push({ over, text });
  }

  draw(what: string, format: DiagramFormat): string {
    const events = [...this.#events, { over: 'one', text: what }];
    // A process that did nothing is not worth a line.
    const participants = [...this.#participants].filter((name) =>
      events.some((event) =>
        'over' in event ? event.over === name : event.from === name || event.to === name,
      ),
    );
    return drawDiagram({ participants, events }, format);
  }
}
