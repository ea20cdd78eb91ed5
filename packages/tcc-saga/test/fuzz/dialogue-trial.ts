// A random cart that answers requests from another process, through kills, a cancellation, and deployments that change its rules.
import { describeError, errorCode, seededRandom, sleep } from '@quorate/runtime';
import {
  createCoordinator,
  defineSaga,
  type FunctionSaga,
  replayDefinitions,
  sagaClient,
} from '@quorate/tcc-saga';
import { type Answer, judgeDialogue } from './dialogue-oracle.js';
import { type Conditions, unlessEnded } from './saga-trial.js';
import { Workers } from './workers.js';
import { simulatedWorld, type World } from './worlds.js';

const FAULTY_ROUNDS = 24;
const MAX_ROUNDS = 3_000;
const retry = { attempts: 99, compensationAttempts: 99 };

/** The constants and conditions that a deployment changes, without a new version. */
interface Rules {
  readonly limit: number;
  readonly fee: number;
  /** Multiples of this price are refused. */
  readonly banned: number;
  readonly reason: string;
}

/** The form of the cart, which stays. */
interface Form {
  readonly itemsPerRun: number;
  /** The call that follows each answer, and whose write therefore carries it. */
  readonly next: 'wait' | 'step' | 'transaction' | 'sleep' | 'child';
}

/** The effects of a cart. */
class Shop {
  readonly reserved = new Set<number>();
  readonly reservedAfterCancel = new Set<number>();
  readonly charges = new Set<number>();
  isCancelled = false;
  readonly #returned = new Set<number>();

  returned(item: number): void {
    if (this.isCancelled && !this.#returned.has(item)) this.reservedAfterCancel.add(item);
    this.#returned.add(item);
  }
}

function cartOf(world: World, shop: Shop, form: Form, rules: Rules): [FunctionSaga<number>, FunctionSaga] {
  const { runtime, slowness } = world;
  const note = defineSaga('note', () => Promise.resolve());
  const cart = defineSaga('cart', async (s, total: number) => {
    for (let round = 0; round < form.itemsPerRun; round++) {
      const first = await s.race({ add: s.receive('add'), checkout: s.waitFor('checkout') });
      if (first.winner === 'checkout')
        return s.step('charge', { run: () => void shop.charges.add(total), pivot: true, retry });
      const { payload, reply, refuse } = first.value;
      const { item, price } = payload as { readonly item: number; readonly price: number };
      const cost = price + rules.fee;
      if (total + cost > rules.limit || price % rules.banned === 0) {
        refuse(rules.reason);
      } else {
        await s.step(`reserve ${String(item)}`, {
          async run() {
            shop.reserved.add(item);
            await sleep(runtime, runtime.random() * 40 * slowness);
            shop.returned(item);
          },
          compensate: () => shop.reserved.delete(item),
          retry,
        });
        reply({ total: (total += cost), cost });
      }
      if (form.next === 'step') await s.step('note', { run: () => 0, retry });
      if (form.next === 'transaction') await s.transaction('note', { run: () => 0, retry });
      if (form.next === 'sleep') await s.sleep('note', 10);
      if (form.next === 'child') await s.child('note', note, { input: null });
    }
    return s.continueAs(total);
  });
  return [cart, note];
}

/** Returns what is wrong, if anything. */
async function trial(world: World, seed: number): Promise<string | undefined> {
  const random = seededRandom(seed);
  const pick = <T>(...all: readonly T[]): T => all[Math.floor(random() * all.length)] as T;
  const drawRules = (): Rules => ({
    limit: pick(100, 300, 9_999, 9_999),
    fee: pick(0, 0, 0, 3),
    banned: pick(3, 7, 999, 999),
    reason: pick('no', 'sorry'),
  });
  const form: Form = {
    itemsPerRun: pick(1, 3, 8, 999),
    next: pick('wait', 'wait', 'step', 'transaction', 'sleep', 'child'),
  };
  // A long backlog now and then, which moves from run to run.
  const [count, atOnce] = random() < 0.08 ? [45, 45] : [pick(2, 5, 10), pick(1, 1, 3)];
  const cancelsIn = random() < 0.4 ? Math.floor(random() * 12) : Infinity;

  const { runtime, db, slowness } = world;
  const shop = new Shop();
  /** The rules that run, and the last ones against which the check found nothing. */
  let deployed = drawRules();
  let checked = deployed;
  const definitions = () => cartOf(world, shop, form, deployed);
  const workers = new Workers(world, definitions, pick(1, 1, 2));
  await using client = createCoordinator({ db, runtime, pollMs: 100 * slowness });
  await client.begin(client.register(definitions()[0]), { id: 'it', input: 0 });

  const items: { readonly price: number; readonly answers: Answer[] }[] = [];
  let open = 0;
  const ask = (item: number): void => {
    const { price, answers } = (items[item] ??= { price: 1 + Math.floor(random() * 60), answers: [] });
    const options = { dedupeKey: String(item), timeoutMs: 86_400_000 };
    open++;
    void sagaClient(client)
      .request('it', 'add', { item, price, padding: 'x'.repeat(300) }, options)
      .catch((error: unknown) => (errorCode(error) === 'REQUEST_REFUSED' ? 'refused' : 'none'))
      .then((answer) => {
        answers.push(answer as Answer);
        open--;
      });
  };

  let [hasCheckedOut, hasRepeated] = [false, false];
  try {
    for (let round = 0; ; round++) {
      const { status = 'gone', error = '', ended = true } = (await sagaClient(client).read('it')) ?? {};
      if (round > MAX_ROUNDS) return `it does not end: ${status} with ${String(open)} open requests`;
      if (ended && open === 0) {
        const { reserved, reservedAfterCancel, charges, isCancelled } = shop;
        if (hasRepeated)
          return judgeDialogue({ reserved, reservedAfterCancel, charges, isCancelled, items, status });
        for (const item of items.keys()) ask(item);
        hasRepeated = true;
      }
      const fault = round < FAULTY_ROUNDS ? random() : 1;
      if (status === 'stuck') {
        if (!error.startsWith('NOT_DETERMINISTIC')) return `it is stuck: ${error}`;
        await workers.retire(0);
        const [latest] = await client.list({ unfinished: true, definition: 'cart' });
        // After a rollback, the saga shows as stuck until a worker has taken it up again.
        const problems = await replayDefinitions(cartOf(world, shop, form, checked), latest ? [latest] : []);
        if (problems.length > 0) return `the check found nothing before this: ${error}`;
        deployed = checked;
        await unlessEnded(client.retry('it'));
        workers.start();
        await world.pass(150 * slowness);
      } else if (fault < 0.15) {
        await workers.retire(pick(0, 30));
        deployed = drawRules();
        const problems = await replayDefinitions(definitions(), await client.list({ unfinished: true }));
        if (problems.length === 0) checked = deployed;
      } else if (fault < 0.22) {
        workers.kill(1);
      }
      if (!ended) {
        for (let left = atOnce; left > 0 && items.length < count; left--) ask(items.length);
        if (random() < 0.15 && !hasCheckedOut) ask(Math.floor(random() * items.length));
        if (round === cancelsIn) shop.isCancelled = await unlessEnded(client.cancel('it'));
        if (items.length === count && open === 0)
          hasCheckedOut ||= await unlessEnded(client.signal('it', 'checkout'));
      }
      workers.start();
      await world.pass(random() * 100 * slowness);
    }
  } finally {
    workers.kill();
  }
}

/** Runs the dialogue of a seed. Returns why it fails, if it does. */
export async function brokenWordOf(
  seed: number,
  { open = simulatedWorld }: Conditions = {},
): Promise<string | undefined> {
  const wrong = await trial(await open(seed), seed).catch(
    (error: unknown) => `a call threw ${describeError(error)}`,
  );
  return wrong && `seed ${String(seed)} of the dialogues: ${wrong}`;
}
