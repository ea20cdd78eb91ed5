// Runs one random program through kills, deployments, downtime, prunes, signals and a cancellation, and has it judged.
import { describeError, seededRandom } from '@quorate/runtime';
import { type Coordinator, createCoordinator, type Instance } from '@quorate/tcc-saga';
import { assertWorking } from '@quorate/testing/health';
import { judge } from './oracle.js';
import { ASK_MS, Books, definitionsOf, type Job } from './program-sagas.js';
import { drawProgram, type Program, type Sending, smaller, statementsOf } from './programs.js';
import { Workers } from './workers.js';
import { simulatedWorld, type World } from './worlds.js';

const FAULTY_ROUNDS = 16;
const MAX_ROUNDS = 2_000;

/** Sends each signal at its time, and knows by the clock which way its wait must go. */
class Sender {
  /** Whether the signal came in time; undefined if it came too close to the limit to tell. One that is missing was never sent. */
  readonly #sent = new Map<string, boolean | undefined>();
  readonly #seen = new Set<string>();
  readonly #plans = new Map<string, Sending>();

  constructor(
    private readonly world: World,
    private readonly client: Coordinator,
    private readonly program: Program,
  ) {
    for (const one of statementsOf(program)) if (one.is === 'ask') this.#plans.set(one.name, one.sent);
  }

  /** Sends the early signals of the outermost saga. Those of its children count as in time. */
  async sendEarly(): Promise<void> {
    for (const { name } of statementsOf(this.program, ({ is }) => is !== 'child'))
      if (this.#plans.get(name) === 'early') await this.#send('it', name, Infinity);
  }

  /** Whether one of these sagas has begun to wait since the last look. */
  seesNewWait(sagas: readonly Instance[]): boolean {
    const before = this.#seen.size;
    for (const { name } of this.#waits(sagas)) this.#seen.add(name);
    return this.#seen.size > before;
  }

  async sendDue(sagas: readonly Instance[]): Promise<void> {
    const { runtime, marginMs } = this.world;
    for (const { id, name, limitMs } of this.#waits(sagas)) {
      const plan = this.#plans.get(name);
      const isDue = plan === 'late' ? runtime.now() > limitMs + marginMs : plan !== 'never';
      if (isDue && !this.#sent.has(name)) await this.#send(id, name, limitMs);
    }
  }

  /** Returns a wait that went the wrong way, if any. */
  judge(answers: ReadonlyMap<string, boolean>): string | undefined {
    for (const [name, hasCome] of answers)
      if ((this.#sent.has(name) ? this.#sent.get(name) : false) === !hasCome)
        return `${name} ${hasCome ? 'took a signal that came too late' : 'timed out although its signal came in time'}`;
    return undefined;
  }

  #waits(sagas: readonly Instance[]): { id: string; name: string; limitMs: number }[] {
    return sagas.flatMap(({ id, input, steps }) =>
      Object.entries(steps)
        .filter(([name, { state }]) => this.#plans.has(name) && state === 'running')
        .map(([name, wait]) => ({
          // A loop is addressed by its first id.
          id: (input as Job).run === undefined ? id : 'it',
          name,
          limitMs: (steps[`limit ${name}`] ?? wait).untilMs ?? 0,
        })),
    );
  }

  async #send(id: string, name: string, limitMs: number): Promise<void> {
    const { runtime, marginMs } = this.world;
    const isLate = runtime.now() > limitMs + marginMs;
    const send = () => unlessEnded(this.client.signal(id, name, null, { dedupeKey: 'once' }));
    if (!(await send())) return;
    this.#sent.set(name, isLate ? false : runtime.now() < limitMs - marginMs || undefined);
    await send();
  }
}

/** Whether a saga took a message. It may have ended or turned back since it was listed. */
export function unlessEnded(sent: Promise<void>): Promise<boolean> {
  return sent.then(
    () => true,
    (error: unknown) => {
      const { code } = error as { code?: string };
      if (code !== 'SAGA_NOT_FOUND' && code !== 'SIGNAL_TOO_LATE') throw error;
      return false;
    },
  );
}

/** Returns what is wrong, if anything. */
export async function trial(world: World, seed: number, program: Program): Promise<string | undefined> {
  const [random, books] = [seededRandom(seed + 1), new Books()];
  const { runtime, db, slowness } = world;
  const [main] = definitionsOf(world, books, 1);
  await using client = createCoordinator({ db, runtime, definitions: [main] });
  const workers = new Workers(
    world,
    (version) => definitionsOf(world, books, version),
    random() < 0.7 ? 1 : 2,
  );
  const sender = new Sender(world, client, program);
  await client.begin(main, { id: 'it', input: { program, run: 0 } });
  await sender.sendEarly();
  let [isCancelled, wasStuck, downUntilMs] = [false, false, 0];
  try {
    for (let round = 0; ; round++) {
      const sagas = await client.list({ unfinished: true });
      if (!sagas.some(({ input }) => (input as Job).run !== undefined)) {
        if (sagas.length > 0) return 'a child outlives its parent';
        break;
      }
      if (round > MAX_ROUNDS) return `it does not end: ${JSON.stringify(sagas)}`;
      for (const { id, error = '' } of sagas.filter(({ status }) => status === 'stuck')) {
        if (!error.startsWith('BRANCH_NOT_FINISHED')) return `${id} is stuck: ${error}`;
        wasStuck = true;
        await unlessEnded(client.cancel(id));
      }

      const fault = round < FAULTY_ROUNDS ? random() : 1;
      // Half of the waits begin just before a downtime that outlasts their limit.
      const outlasts = sender.seesNewWait(sagas) && random() < 0.5;
      if (outlasts || fault < 0.08) {
        workers.kill();
        downUntilMs = runtime.now() + (outlasts ? 2 * ASK_MS : random() * 500) * slowness;
      } else if (fault < 0.14) {
        workers.kill(1);
      } else if (fault < 0.2) {
        await workers.retire(random() < 0.5 ? 0 : 30);
      } else if (fault < 0.215) {
        isCancelled ||= await unlessEnded(client.cancel('it'));
      }
      await sender.sendDue(sagas);
      if (random() < 0.2) await client.prune({ olderThanMs: 0 });
      if (runtime.now() >= downUntilMs) workers.start();
      await world.pass(random() * 150 * slowness);
    }
    // On a server this would take real seconds.
    if (slowness === 1 && seed % 8 === 0)
      await world.pass(20_000).then(() => assertWorking(workers.coordinators));
  } finally {
    workers.kill();
  }
  if (books.end === undefined) return 'it is gone, and has not ended';
  const ledger = new Set(books.ledger);
  for (const [entry, balance] of await world.balances()) {
    if (balance === 1) ledger.add(entry);
    else if (balance !== 0) return `${entry} was committed ${String(balance)} times`;
  }
  for (const entry of ledger) if (books.undone.has(entry.split(' ')[1] ?? '')) ledger.delete(entry);
  return (
    books.faults[0] ??
    sender.judge(books.answers) ??
    judge(program, { ...books.end, ledger, isCancelled, wasStuck })
  );
}

/** Options of {@link failureOf}. */
export interface Conditions {
  /** Makes the world for one trial. */
  readonly open?: (seed: number) => World | Promise<World>;
  /** Whether programs may have helpers that are awaited late or never. */
  readonly helpers?: boolean;
}

/** Runs the program of a seed. Returns the smallest variant that fails, and why. */
export async function failureOf(
  seed: number,
  { open = simulatedWorld, helpers = true }: Conditions = {},
): Promise<string | undefined> {
  const run = async (variant: Program): Promise<string | undefined> =>
    trial(await open(seed), seed, variant).catch((error: unknown) => `a call threw ${describeError(error)}`);
  let program = drawProgram(seededRandom(seed), helpers);
  let wrong = await run(program);
  for (let left = wrong === undefined ? [] : smaller(program); left.length > 0;) {
    const variant = left.shift() ?? [];
    const still = await run(variant);
    if (still !== undefined) [program, wrong, left] = [variant, still, smaller(variant)];
  }
  return wrong && `seed ${String(seed)}: ${wrong}\n${JSON.stringify(program)}`;
}
