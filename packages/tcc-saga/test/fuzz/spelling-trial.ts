// Runs one plot in several spellings, in peace and through kills and pauses. All must come to the end that the manual promises.
import { runInThisContext } from 'node:vm';
import { describeError, seededRandom, sleep } from '@quorate/runtime';
import type { SqlTransaction } from '@quorate/sql';
import {
  BranchRefused,
  type Coordinator,
  createCoordinator,
  defineSaga,
  defineTask,
  type FunctionSaga,
} from '@quorate/tcc-saga';
import { Audience, LABELS } from './audience.js';
import { drawPlot, type End, type Plot, promisedEnd, smallerPlots, withTalk } from './plots.js';
import { type Conditions, unlessEnded } from './saga-trial.js';
import { Spelling } from './spellings.js';
import { Workers } from './workers.js';
import { simulatedWorld, type World } from './worlds.js';

const WEATHERS = ['peace', 'kills', 'pauses'] as const;
/** A step whose process dies four times counts as failed, which would be another plot. */
const MAX_FAULTS = 3;
const MAX_ROUNDS = 1_500;

/** All that the source text can reach. */
class Stage {
  /** The entries that stand, with the key under which each was made. */
  readonly #entries = new Map<string, string>();
  readonly #undone = new Set<string>();

  constructor(
    private readonly world: World,
    private readonly client: Coordinator,
    readonly audience: Audience,
  ) {}

  readonly defineSaga = defineSaga;
  readonly defineTask = defineTask;
  readonly ms = (ms: number): number => ms * this.world.slowness;
  readonly has = (entry: string): boolean => this.#entries.has(entry);
  readonly hang = (): Promise<never> => new Promise(() => undefined);
  readonly linger = (): Promise<void> => sleep(this.world.runtime, this.ms(200));
  readonly cancel = (): Promise<void> => this.client.cancel('it');
  readonly parseNumber = (payload: unknown): number => (typeof payload === 'number' ? payload : this.fail());
  readonly refuse = (): Promise<never> => Promise.reject(new BranchRefused('no'));
  readonly fail = (): never => {
    throw new Error('failed');
  };

  add(entry: string, key = ''): Promise<void> {
    this.expect((this.#entries.get(entry) ?? key) === key, `the key of ${entry}`);
    this.#entries.set(entry, key);
    return sleep(this.world.runtime, this.world.runtime.random() * 20);
  }

  remove(entry: string, key = ''): void {
    if (this.#entries.get(entry) === key) this.#entries.delete(entry);
  }

  undoAll(names: readonly string[]): void {
    for (const name of names) this.#undone.add(name);
  }

  expect(holds: boolean, what: string): void {
    if (!holds) this.#entries.set(`wrong: ${what}`, '');
  }

  async post(tx: SqlTransaction, entry: string, amount: number): Promise<void> {
    await this.world.post(tx, entry, amount);
  }

  async signal(id: string, name: string, payloads: readonly (number | string)[]): Promise<void> {
    for (const payload of payloads)
      await unlessEnded(this.client.signal(id, name, payload, { dedupeKey: String(payload) }));
  }

  async ledger(hasEnded: boolean): Promise<string[]> {
    const entries = [...this.#entries.keys(), ...(await this.audience.entries(hasEnded))];
    for (const [entry, balance] of await this.world.balances())
      if (balance !== 0) entries.push(balance === 1 ? entry : `${entry} ${String(balance)} times`);
    return entries.filter((entry) => !this.#undone.has(entry.replace(/\.\d$/, ''))).sort();
  }
}

async function play(
  world: World,
  source: string,
  weather: (typeof WEATHERS)[number],
  random: () => number,
): Promise<End> {
  const { runtime, db, slowness } = world;
  await using client = createCoordinator({ db, runtime });
  const stage = new Stage(world, client, new Audience(world, client));
  const sagas = (runInThisContext(source) as (w: Stage) => [FunctionSaga, ...FunctionSaga[]])(stage);
  const workers = new Workers(world, () => sagas, weather === 'peace' || random() < 0.7 ? 1 : 2);
  const hasState = source.includes('setState');
  await client.begin(client.register(sagas[0]), {
    id: 'it',
    input: false,
    ...(hasState && { labels: LABELS }),
  });
  if (hasState) stage.audience.watch('it');
  try {
    for (let [round, faults] = [0, 0]; ; round++) {
      const open = await client.list({ unfinished: true });
      const stuck = open.find(({ status }) => status === 'stuck');
      if (stuck !== undefined || open.length === 0) {
        const status =
          stuck?.error?.replace(/^(BRANCH_NOT_FINISHED).*/, '$1') ?? (await client.status('it'))?.status;
        return { status: String(status), ledger: await stage.ledger(stuck === undefined) };
      }
      if (round > MAX_ROUNDS) throw new Error(`it does not end: ${JSON.stringify(open)}`);
      if (weather !== 'peace' && random() < 0.25 && faults++ < MAX_FAULTS) {
        if (weather === 'kills') workers.kill();
        else await workers.retire(0).then(() => world.pass(random() * 300 * slowness));
      }
      for (const { id, steps } of open)
        for (const name of Object.keys(steps))
          if (name.startsWith('send ')) await stage.signal(id, name.slice(5), [0]);
      workers.start();
      await world.pass(random() * 100 * slowness);
    }
  } finally {
    workers.kill();
  }
}

/** Runs the plot of a seed, an even one with state, requests and tasks. Returns the smallest variant that fails, as source text, and why. */
export async function misspellingOf(
  seed: number,
  { open = simulatedWorld }: Conditions = {},
): Promise<string | undefined> {
  const run = async (plot: Plot): Promise<string | undefined> => {
    const promised = JSON.stringify(promisedEnd(plot));
    const counts = (entry: string): boolean => plot.ending !== 'deadline' || !entry.startsWith('mark ');
    for (const [at, weather] of WEATHERS.entries()) {
      const random = seededRandom(WEATHERS.length * seed + at);
      const { source } = new Spelling(plot, random);
      const seen = await play(await open(seed), source, weather, random).then(
        ({ status, ledger }) => JSON.stringify({ status, ledger: ledger.filter(counts) }),
        describeError,
      );
      if (seen !== promised) return `with ${weather} it ends as ${seen}, not as ${promised}\n${source}`;
    }
    return undefined;
  };
  const draws = seededRandom(seed);
  const plot = seed % 2 === 0 ? withTalk(drawPlot(draws), draws) : drawPlot(draws);
  let wrong = await run(plot);
  let left = wrong === undefined ? [] : smallerPlots(plot);
  for (let variant = left.shift(); variant !== undefined; variant = left.shift()) {
    const still = await run(variant);
    if (still !== undefined) [wrong, left] = [still, smallerPlots(variant)];
  }
  return wrong && `seed ${String(seed)}: ${wrong}`;
}
