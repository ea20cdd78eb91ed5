/**
 * Runs a user's saga through crashes, partitions and faulty calls in virtual time, and finds a shortest schedule that breaks it.
 *
 * @packageDocumentation
 */
import { describeError, integerOption, type Runtime } from '@quorate/runtime';
import { runSeed, type Scenario, shrink, type Simulation, type SimProcess } from '@quorate/simulator';
import {
  type AnySaga,
  BranchRefused,
  createCoordinator,
  memoryStore,
  type MemoryStore,
  type SagaOutcome,
} from '@quorate/tcc-saga';
import { type DiagramEvent, type DiagramFormat, drawDiagram, escapeXml } from './operations/diagram.js';
import { CALL_FAULTS, drawFaults, type Faults, type Plan, runsOf, WRITE_FAULTS } from './simulate/faults.js';
import { callsOf, turnsOf } from './simulate/turns.js';
import { ALWAYS, type Life, Tools, type WorldTools } from './simulate/world-tools.js';

export type { FakeBarrier, WorldTools } from './simulate/world-tools.js';

/** The surroundings of the sagas in one run. */
export interface SagaWorld {
  /**
   * The definition, with its steps as they are or with fakes behind them. Its pauses and timeouts of signals are cut to a minute.
   * Hooks get no `tx`: replace those that write with `onCompleted` and `onCompensated`.
   */
  readonly saga: AnySaga;
  /** The inputs of sagas that begin at the same time. */
  readonly inputs: readonly unknown[];
  /** Payloads by the name of a `waitFor`. Each saga gets them at some time within its first second. */
  readonly signals?: Readonly<Record<string, unknown>>;
  /**
   * Whether the simulation also makes sagas compensate: at each step up to the pivot it lets the step refuse or fail, cancels
   * the saga, or withholds its signal. `check` must then accept both ends.
   * @defaultValue true
   */
  readonly compensations?: boolean;
  /** Called when all sagas have ended and all late calls have arrived. Returns what is wrong, or undefined. It may also throw. */
  readonly check: (outcomes: readonly SagaOutcome[]) => string | undefined;
}

/** Builds a fresh world. Called for each run. */
export type WorldSetup = (tools: WorldTools) => SagaWorld;

/** A schedule that breaks a saga. */
export interface BrokenSaga {
  /** The answer of the check, or that a saga did not end. */
  readonly what: string;
  /** The seed of the run, and the numbers of the faults that it takes. */
  readonly seed: number;
  readonly faults: readonly number[];
  /** The violation, in words. */
  readonly schedule: readonly string[];
  /** The run as a sequence diagram: for a terminal, for Mermaid, or as SVG. */
  readonly draw: (format?: DiagramFormat) => string;
  /** All of this as one HTML page that needs no other file. */
  readonly page: () => string;
}

/** The result of {@link simulateSaga}. */
export interface SagaReport {
  readonly runs: number;
  /** The shortest schedule that was found; undefined if the saga survived all of them. */
  readonly broken: BrokenSaga | undefined;
  /** The calls that no run made, such as `compensate pay`: nothing is known of them. Missing if there are none. */
  readonly neverRan?: readonly string[];
}

/**
 * Runs a saga on two simulated processes, again and again, each time with other faults: a process is killed before or after
 * any write and during any call, or is cut off from the database for longer than its lease; requests and answers are lost; calls arrive twice at once, or late, even after the end. First
 * come runs without a fault, then those that make the saga compensate at each step, then each single fault on the way forward
 * and on the way back, then several at once. The same seed always gives the same run.
 */
export async function simulateSaga(
  setup: WorldSetup,
  options: {
    /** The number of runs. @defaultValue enough for each single fault at each call and write, and 300 more */
    readonly runs?: number;
  } = {},
): Promise<SagaReport> {
  let runs = integerOption('runs', options.runs ?? 1, { min: 1 });
  let log: Log | undefined;
  let unseen: Set<string> | undefined;
  const scenario = worldScenario('saga', setup, (begun, { saga }, plan) => {
    log = begun;
    unseen ??= new Set(callsOf(saga));
    runs = options.runs ?? runsOf(plan);
  });
  const coverage = (): Pick<SagaReport, 'neverRan'> => (unseen?.size ? { neverRan: [...unseen] } : {});
  for (let seed = 1; seed <= runs; seed++) {
    const failed = await runSeed(scenario, seed);
    for (const call of log?.calls ?? []) unseen?.delete(call);
    if (failed.failure === undefined) continue;
    const { report, onlyFaults } = await shrink(scenario, failed);
    const faults = onlyFaults ?? report.faults.map(({ id }) => id);
    // The last run of the search need not be the smallest that failed.
    const { failure, faults: used } = await runSeed(scenario, seed, { onlyFaults: faults });
    const what = log?.verdict ?? describeError(failure);
    const schedule = used.map(({ name }) => name);
    const draw = (format: DiagramFormat = 'text'): string => log?.draw(what, format) ?? '';
    const page = (): string =>
      `<!doctype html><html lang="en"><meta charset="utf-8"><title>Seed ${String(seed)}</title>` +
      `<body style="font-family:sans-serif;max-width:70em;margin:2em auto"><h1>${escapeXml(what)}</h1>` +
      `<p>Seed ${String(seed)}, faults: ${escapeXml(schedule.join('; ') || 'none')}</p>${draw('svg')}</html>`;
    return { runs: seed, broken: { what, seed, faults, schedule, draw, page }, ...coverage() };
  }
  return { runs, broken: undefined, ...coverage() };
}

/**
 * The same as a scenario for `npx quorate-simulate`, which runs it on all cores, draws a page of a failing run, and replays it.
 * Export it from a file `*.scenario.ts`, in an array named `scenarios`.
 */
export function sagaScenario(name: string, setup: WorldSetup): Scenario {
  return worldScenario(name, setup, () => undefined);
}

/** Deaths and partitions last longer than the lease, so that the other process takes over. */
const OUTAGE_MS = 3_000;
const LONGEST_WAIT_MS = 60_000;

function worldScenario(
  name: string,
  setup: WorldSetup,
  begun: (log: Log, world: SagaWorld, plan: Plan) => void,
): Scenario {
  return {
    name,
    async run(simulation) {
      const log = new Log();
      const tools = new Tools(simulation);
      const world = setup(tools);
      // Without faults, a step takes at most a call and a write in each direction.
      const points = world.inputs.length * (4 * world.saga.steps.length + 1);
      const plan = { points, turns: world.compensations === false ? [] : turnsOf(world.saga) };
      begun(log, world, plan);
      const faults = drawFaults(simulation, plan);
      const runtime = harnessRuntime(simulation);
      const store = memoryStore({ runtime });
      // The saga may have ended by then.
      const cancel = (id: string): void => void client.cancel(id).catch(() => undefined);
      const cluster = new Cluster(simulation, world.saga, store, faults, tools, log, cancel);
      cluster.start();
      const client = createCoordinator({
        db: store,
        definitions: [cluster.definition],
        runtime,
        pollMs: 500,
        onError: () => undefined,
      });
      let outcomes: readonly SagaOutcome[] | undefined;
      const all = world.inputs.map(async (input, at) => {
        const { id } = await client.begin(cluster.definition, { id: `saga ${String(at + 1)}`, input });
        // The faults of a run begin with its first event.
        await simulation.sleep(1);
        for (const [signal, payload] of Object.entries(world.signals ?? {})) {
          // The saga may have ended by then.
          const send = (): void => void client.signal(id, signal, payload).catch(() => undefined);
          const isWithheld = faults.turn?.kind === 'gets no signal' && faults.turn.step === signal;
          if (!isWithheld) simulation.after(runtime.random() ** 3 * 1_000, send);
        }
        // Somebody cancels a saga whose wait has no limit.
        if (faults.turn?.kind === 'gets no signal')
          simulation.after(2 * LONGEST_WAIT_MS, () => {
            cancel(id);
          });
        return client.wait<AnySaga>(id);
      });
      void Promise.all(all).then((ended) => {
        outcomes = ended;
      });
      await simulation.runUntil(() => outcomes !== undefined, 3_600_000);
      // Calls that were held up still arrive.
      await simulation.runUntil(() => cluster.underWay === 0, 2 * LATEST_MS);
      let what: string | undefined;
      try {
        what = world.check(outcomes ?? []);
      } catch (error) {
        what = describeError(error);
      }
      log.verdict = what;
      if (what !== undefined) simulation.fail('saga', what);
    },
  };
}

/** Late calls arrive after this time at the latest. */
const LATEST_MS = 20_000;

/** Two processes with a coordinator each, on one store. */
class Cluster {
  readonly definition: AnySaga;
  /** Calls that no process waits for. */
  underWay = 0;
  #point = 0;
  /** The time until which a process cannot reach the database. */
  readonly #cutUntilMs = new Map<string, number>();

  constructor(
    private readonly simulation: Simulation,
    saga: AnySaga,
    private readonly store: MemoryStore,
    private readonly faults: Faults,
    private readonly tools: Tools,
    private readonly log: Log,
    private readonly cancel: (id: string) => void,
  ) {
    this.definition = saga;
  }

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
      definitions: [this.#faulty(process.id, life, kill)],
      runtime,
      owner: process.id,
      leaseMs: 1_000,
      pollMs: 500,
      onError: () => undefined,
    });
    coordinator.start();
  }

  /** Holds up the requests of a process to the database: they arrive when its leases have ended. */
  #cutOff(process: string): void {
    this.log.note(process, 'cut off from the database');
    this.#cutUntilMs.set(process, this.simulation.nowMs + OUTAGE_MS);
  }

  /** The definition as one process runs it. */
  #faulty(process: string, life: Life, kill: (why: string) => void): AnySaga {
    const steps = this.definition.steps.map((step): typeof step => {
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
    return { ...this.definition, steps };
  }

  async #call(
    process: string,
    step: string,
    life: Life,
    kill: (why: string) => void,
    { gid, op }: { readonly gid: string; readonly op: string },
    work: () => unknown,
  ): Promise<unknown> {
    const { log, simulation, tools } = this;
    const what = `${op} (${gid})`;
    const turn = op === 'run' && this.faults.turn?.step === step ? this.faults.turn.kind : undefined;
    if (turn === 'is cancelled') this.cancel(gid);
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
    const armed = this.faults.armed.get(this.#point++);
    if (armed === undefined) return undefined;
    const fault = faults[armed.choice % faults.length];
    armed.show(`${what}: ${fault ?? ''}`);
    return fault;
  }
}

/** The events of a run, for its diagram. */
class Log {
  /** The calls that reached the user's code. */
  readonly calls = new Set<string>();
  /** The verdict of the world's check. */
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

function harnessRuntime(simulation: Simulation): Runtime {
  const random = simulation.stream('client');
  return {
    now: () => Date.UTC(2020, 0, 1) + simulation.nowMs,
    monotonic: () => simulation.nowMs,
    random,
    randomBytes: (size) => Uint8Array.from({ length: size }, () => Math.floor(random() * 256)),
    setTimer: (delayMs, run) => {
      let cancelled = false;
      simulation.after(Math.max(0, delayMs), () => {
        if (!cancelled) run();
      });
      return {
        cancel: () => {
          cancelled = true;
        },
      };
    },
  };
}
