// The callers of one trial that send requests and watch. Their findings become entries of the ledger.
import { errorCode, sleep } from '@quorate/runtime';
import { type Coordinator, type SagaClient, sagaClient, type TaskContext } from '@quorate/tcc-saga';
import type { World } from './worlds.js';

export const LABELS = { trial: 'this one' };

export class Audience {
  readonly #sagas: SagaClient;
  readonly #requests = new Map<string, { readonly id: string; readonly answers: Promise<string>[] }>();
  /** The values with which the function went on after its answers. */
  readonly #given = new Map<string, string>();
  readonly #wrong = new Set<string>();
  #watched: Promise<unknown> | undefined;

  constructor(
    private readonly world: World,
    private readonly client: Coordinator,
  ) {
    this.#sagas = sagaClient(client);
  }

  /** Each snapshot is taken by a new iterator that resumes. A state is a list that only grows, until the saga turns back. */
  watch(id: string): void {
    const follow = async (after?: string, known = '', hasTurned = false): Promise<void> => {
      const { value } = await this.#sagas.watch(id, { after }).next();
      if (value === undefined) return;
      const state = (value.state as string[] | undefined)?.join() ?? '';
      if (!state.startsWith(known) || (hasTurned && state !== known) || value.cursor === after)
        this.#wrong.add(`wrong: ${state} after ${known}`);
      await follow(value.cursor, state, value.status === 'compensating');
    };
    this.#watched = follow().catch((error: unknown) => this.#wrong.add(`wrong: ${String(error)}`));
  }

  ask(id: string, name: string): void {
    const answer = this.#sagas.request(id, name, name, { dedupeKey: 'key', timeoutMs: 86_400_000 }).then(
      (reply) => `reply ${String(reply)}`,
      (error: unknown) =>
        errorCode(error) === 'REQUEST_REFUSED' ? `refuse ${(error as { reason: string }).reason}` : 'none',
    );
    this.#requests.set(name, { id, answers: [...(this.#requests.get(name)?.answers ?? []), answer] });
  }

  gave(name: string, answer: string): void {
    this.#given.set(name, answer);
  }

  /** A step must find the state stored that was set before it. */
  async expectState(id: string, name: string): Promise<void> {
    const state = (await this.#sagas.read(id))?.state as string[] | undefined;
    if (state?.includes(name) !== true) this.#wrong.add(`wrong: the state lacks ${name}`);
  }

  /** Returns when another process sees the progress of this attempt. */
  async showProgress({ id, attempt, signal, setProgress }: TaskContext): Promise<void> {
    setProgress(attempt);
    while ((await this.#sagas.read(id))?.progress['run'] !== attempt)
      await sleep(this.world.runtime, 50, { signal });
  }

  /** Repeats each request. Those without an answer, and the watch, end only with their saga. */
  async entries(hasEnded: boolean): Promise<string[]> {
    const entries = new Set<string>();
    for (const [name, { id }] of [...this.#requests].filter(([one]) => hasEnded || this.#given.has(one))) {
      this.ask(id, name);
      const answers = await this.#settled(Promise.all(this.#requests.get(name)?.answers ?? []));
      const [answer = '', other] = new Set([...answers, this.#given.get(name) ?? answers[0]]);
      if (other !== undefined) entries.add(`wrong: ${name} got ${answer} and ${other}`);
      if (answer !== 'none') entries.add(`mark ${answer.replace(/ \S+$/, '')}`);
    }
    if (hasEnded) await this.#settled(Promise.resolve(this.#watched));
    for (const { state = [] } of await this.client.list({ labels: LABELS }))
      for (const name of state as string[]) entries.add(`mark state ${name}`);
    return [...entries, ...this.#wrong];
  }

  async #settled<T>(work: Promise<T>): Promise<T> {
    const results: T[] = [];
    void work.then((result) => results.push(result));
    for (let round = 0; results.length === 0; round++) {
      if (round > 1_000) throw new Error('a caller waits for ever');
      await this.world.pass(50);
    }
    return work;
  }
}
