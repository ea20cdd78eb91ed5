// One seed of the generator of calls: a few episodes, each with one saga of one of two services. The participants' rows stay.
//
// A request may be lost, lose its answer, or arrive again later. Between two requests a deployment may change fees, lists, paths,
// secrets and schemas, and either database may be backed up or restored. Sagas are pruned, and their ids are used again.
// In a rolling upgrade, each coordinator and each replica is of the last release or of today's.
import { setImmediate } from 'node:timers/promises';
import { seededRandom } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import * as kit from '@quorate/tcc-saga';
import { faultIn, type Line } from './call-ledger.js';
import {
  answerOf,
  type Sagas,
  SagasInMemory,
  type ContractName,
  contractOf,
  Disk,
  handlerOf,
  IMAGES,
  type Item,
  SECRET,
} from './call-world.js';
import type { Kit } from './earlier-releases.js';

interface Options {
  readonly release?: Kit | undefined;
  /** Counts what was drawn. */
  readonly count?: (what: string) => void;
}

const EPISODES = 3;
const LISTS = [['a'], ['a', 'b'], ['b', 'a'], ['b', 'c'], ['a', 'b', 'c'], ['c', 'a', 'b', 'd']];
const ENDS = ['completed', 'compensated', 'confirmed', 'cancelled', 'stuck'];
const OUTAGE_MS = 12_000;

/** Runs one seed, and describes the first fault. */
export async function wrongCallOf(seed: number, options: Options = {}): Promise<string | undefined> {
  const trial = new Trial(seed, options);
  const real = globalThis.fetch;
  try {
    for (let number = 0; number < EPISODES; number++) {
      const episode = new Episode(trial);
      globalThis.fetch = (url, init) => episode.request(url as string, init ?? {});
      const fault = await episode.run();
      if (fault !== undefined) return `seed ${String(seed)}: ${fault}\n  ${trial.story.join('\n  ')}`;
    }
    return undefined;
  } finally {
    globalThis.fetch = real;
    for (const disk of [trial.participants, ...Object.values(trial.services)]) disk.close();
  }
}

/** The state that outlasts an episode. */
class Trial {
  readonly random: () => number;
  readonly runtime;
  readonly participants: Disk;
  readonly services: Readonly<Record<'shop' | 'club', Sagas>>;
  /** The last release. It runs only on SQLite. */
  readonly release: Kit | undefined;
  readonly kind: 'function' | 'declared' | 'tcc';
  readonly story: string[] = [];
  /** Copies of requests that are still on their way. */
  late: (() => Promise<unknown>)[] = [];

  constructor(
    seed: number,
    readonly options: Options,
  ) {
    this.random = seededRandom(seed);
    const runtime = (this.runtime = createVirtualRuntime({ seed }));
    this.participants = new Disk(runtime, IMAGES.participants);
    const isSql = this.random() < 0.2;
    const open = (): Sagas => (isSql ? new Disk(runtime, IMAGES.sagas) : new SagasInMemory(runtime));
    this.services = { shop: open(), club: open() };
    this.release = isSql ? options.release : undefined;
    this.kind = this.pick(['function', 'declared', 'tcc']);
  }

  pick<const T>(choices: readonly T[]): T {
    return choices[Math.floor(this.random() * choices.length)] as T;
  }

  tell(what: string, detail = ''): void {
    this.story.push(`${what} ${detail}`);
    this.options.count?.(what);
  }
}

/** One saga, from its begin to its verdict. */
class Episode {
  readonly #trial: Trial;
  readonly #service: 'shop' | 'club';
  readonly #id: string;
  /** The code that runs beside today's. Outside an upgrade, it is today's too. */
  readonly #other: Kit;
  #isRefused: boolean;
  readonly #lists: string[][];
  readonly #deployed = { fee: 490, path: '/v1', servedPath: '/v1' };
  readonly #backups: { sagas?: () => void; participants?: () => void } = {};
  #outage: { readonly fault: 'secret' | 'schema' | 'path'; readonly untilMs: number } | undefined;
  /** The change that waits for the coordinator to stop. */
  #change: (() => void) | undefined;
  #faultsLeft: number;
  #requests = 0;
  #isLateDue = false;
  #hasLostLines = false;
  /** Set once the saga has a reason to turn back, although its last step would not refuse. */
  #mayTurn = false;

  constructor(trial: Trial) {
    this.#trial = trial;
    this.#service = trial.pick(['shop', 'shop', 'club']);
    this.#other = trial.release === undefined ? kit : trial.pick([trial.release, kit]);
    this.#id = trial.pick(['1', '1', '2']);
    if (trial.random() < 0.3) this.#id = trial.services[this.#service].all().at(-1)?.id ?? this.#id;
    this.#isRefused = trial.random() < 0.5;
    this.#lists = [trial.pick(LISTS)];
    this.#faultsLeft = trial.pick([0, 2, 4, 6]);
  }

  async run(): Promise<string | undefined> {
    const trial = this.#trial;
    const disk = trial.services[this.#service];
    trial.tell(`saga: ${trial.kind}`, `${this.#id} of ${this.#service}`);
    if (this.#other !== kit) trial.tell('upgrade from the last release');
    await this.#freeTheId();
    this.#backups.sagas = disk.backup();

    let status = 'not begun';
    for (
      const untilMs = trial.runtime.now() + 300_000;
      !ENDS.includes(status) && trial.runtime.now() < untilMs;
    ) {
      status = await this.#runCoordinator(untilMs);
      if (this.#change !== undefined) status = 'interrupted';
      this.#change?.();
      this.#change = undefined;
    }
    await this.#deliverLate();

    const { client } = trial.participants;
    const lines = client.prepare('select * from ledger order by rowid').all() as Line[];
    client.exec('delete from ledger');
    trial.tell(`end: ${status}`, JSON.stringify(lines.map((line) => Object.values(line).join(' '))));
    if (!this.#isRefused && !this.#mayTurn && ['compensated', 'cancelled'].includes(status))
      return 'a good order was turned back';
    const isTcc = trial.kind === 'tcc';
    return faultIn(lines, {
      status,
      calls: [
        'bank charge fee',
        'bank both gift',
        'stock both gift',
        ...(isTcc ? [] : ['stock ship parcel']),
      ],
      lists: isTcc ? [] : this.#lists,
      hasLostLines: this.#hasLostLines,
    });
  }

  /** Takes the place of `fetch`. */
  async request(url: string, init: RequestInit): Promise<Response> {
    const trial = this.#trial;
    const { op, branch, seq = 0 } = JSON.parse(init.body as string) as kit.BarrierCall;
    const outage = trial.runtime.now() < (this.#outage?.untilMs ?? 0) ? this.#outage?.fault : undefined;
    const { hostname, pathname } = new URL(url);
    const deliver = async (fault?: 'secret' | 'schema'): Promise<{ status: number; text: string }> => {
      const from = trial.pick([this.#other, kit]);
      const replica = { contract: hostname.replace('.invalid', '') as ContractName, from, fault };
      let answer = { status: 500, text: '' };
      await handlerOf(trial.participants, replica)(
        { headers: init.headers as Record<string, string>, body: init.body },
        { status: (status) => ({ send: (json) => (answer = { status, text: JSON.stringify(json) }) }) },
      );
      return answer;
    };
    const lost = new TypeError('fetch failed', { cause: { code: 'ECONNRESET' } });
    if (this.#change !== undefined) throw lost;
    if (outage === 'path' && pathname !== this.#deployed.servedPath) return answerOf(404, '');

    const fault = this.#faultsLeft > 0 && trial.random() < 0.3 ? this.#drawFault() : undefined;
    if (fault !== undefined) trial.tell(fault, `at the ${op} of ${branch} ${String(seq)}`);
    if (fault === 'late copy' || fault === 'late request') trial.late.push(deliver);
    if (fault === 'late request') throw lost;
    this.#requests++;
    try {
      const { status, text } = await deliver(outage === 'path' ? undefined : outage);
      if (outage === 'schema' && status === 409 && branch !== 'ship') this.#mayTurn = true;
      if (status !== 200) trial.story.push(`  ${op} ${branch} ${String(seq)}: ${text.slice(0, 120)}`);
      if (fault !== undefined) this.#cause(fault);
      if (fault === 'lost answer' || (this.#change as unknown) !== undefined) throw lost;
      return answerOf(status, text);
    } finally {
      this.#requests--;
    }
  }

  #drawFault() {
    this.#faultsLeft--;
    const always = ['lost answer', 'late copy', 'late request', 'late delivery', 'restart'] as const;
    const deployments = [
      'new fee',
      'new list',
      'new list',
      'new path',
      'new secret',
      'new schema',
      'new schema',
    ] as const;
    const backups = [
      'backup',
      'restore of the sagas',
      'restore of the sagas',
      'restore of the participants',
    ] as const;
    return this.#trial.pick([...always, ...deployments, ...backups]);
  }

  #cause(fault: string): void {
    const trial = this.#trial;
    const [disk, backups] = [trial.services[this.#service], this.#backups];
    const outage = (kind: 'secret' | 'schema' | 'path'): void => {
      this.#outage = { fault: kind, untilMs: trial.runtime.now() + OUTAGE_MS };
    };
    const changes: Record<string, () => unknown> = {
      restart: () => undefined,
      'new fee': () => (this.#deployed.fee += 500),
      'new list': () => this.#lists.push(trial.pick(LISTS)),
      'new path': () => {
        Object.assign(this.#deployed, { servedPath: this.#deployed.path, path: `${this.#deployed.path}1` });
        outage('path');
      },
      backup: () =>
        Object.assign(backups, { sagas: disk.backup(), participants: trial.participants.backup() }),
      'restore of the sagas': () => {
        // Nobody could undo a request that is still on its way and that the coordinator has forgotten.
        trial.late = [];
        backups.sagas?.();
        // The business may decide otherwise when the saga runs again. If a call was undone already, the saga must still turn back.
        this.#mayTurn ||= this.#isRefused;
        this.#isRefused = false;
      },
      'restore of the participants': () => {
        // A confirm whose try is lost runs all the same, which the ledger cannot judge.
        if (backups.participants === undefined || trial.kind === 'tcc') return;
        backups.participants();
        this.#hasLostLines = true;
      },
    };
    if (fault === 'new secret') outage('secret');
    else if (fault === 'new schema') outage('schema');
    else if (fault === 'late delivery') this.#isLateDue = true;
    else this.#change ??= changes[fault];
  }

  async #deliverLate(): Promise<void> {
    this.#isLateDue = false;
    const all = this.#trial.late.splice(0);
    for (const deliver of all) await deliver();
    // Some come once more, in a later episode.
    this.#trial.late.push(...all.filter(() => this.#trial.random() < 0.5));
  }

  #status(): string | undefined {
    return this.#trial.services[this.#service].all().find(({ id }) => id === this.#id)?.status;
  }

  async #freeTheId(): Promise<void> {
    const { runtime, services } = this.#trial;
    await runtime.advance(120_000);
    if (this.#status() === undefined) return;
    await using client = kit.createCoordinator({ db: services[this.#service].db, runtime });
    this.#trial.tell('id used again');
    await client.prune({ olderThanMs: 60_000 });
  }

  /** Runs one process of the calling service, until the saga ends or something has to change. */
  async #runCoordinator(untilMs: number): Promise<string> {
    const { runtime, services } = this.#trial;
    const from = this.#trial.pick([this.#other, kit]);
    const definition = this.#definition(from);
    const coordinator = from.createCoordinator({
      db: services[this.#service].db,
      service: this.#service,
      runtime,
      definitions: [definition],
      pollMs: 5_000,
      onError: () => undefined,
    });
    const begin = () => coordinator.begin(definition, { id: this.#id, input: 'the same order' });
    // The first claim is a poll, or part of the insert.
    if (this.#trial.random() < 0.5) await begin();
    await coordinator.start();
    await begin();
    let status = 'running';
    while (!ENDS.includes(status) && this.#change === undefined && runtime.now() < untilMs) {
      await this.#settle();
      if (this.#isLateDue) await this.#deliverLate();
      status = this.#status() ?? 'gone';
      if (!ENDS.includes(status)) await runtime.advance(1_000);
    }
    await this.#settle();
    const closed = coordinator.close({ drainMs: 0 });
    await runtime.advance(1);
    await closed;
    return status;
  }

  /** Waits in real time until no request is being handled, so that no time limit passes meanwhile. */
  async #settle(): Promise<void> {
    for (let calm = 0; calm < 2; calm = this.#requests > 0 ? 0 : calm + 1) await setImmediate();
  }

  /** The saga as it is deployed now. Each input has the time at which it was computed. */
  #definition(from: Kit): kit.AnyDefinition {
    const { kind, runtime } = this.#trial;
    const { fee, path } = this.#deployed;
    const at = (name: ContractName) =>
      contractOf(name, from).at(`http://${name}.invalid${path}`, { secret: SECRET });
    const [bank, stock] = [at('bank'), at('stock')];
    const item = (name: string): Item => ({ item: name, cents: fee, at: runtime.now() });
    const lines = (): Item[] => (this.#lists.at(-1) ?? []).map(item);
    const both = async (call: kit.CallContext): Promise<void> => {
      for (const client of [bank, stock]) await client.step(item('gift')).run(call);
    };
    const decide = (): void => {
      if (this.#isRefused) throw new from.BranchRefused('no');
    };
    const ship = (call: kit.CallContext) => stock.step(item('parcel')).run(call);

    if (kind === 'tcc')
      return from.defineTcc({
        name: 'order',
        deadlineMs: 3_600_000,
        branches: {
          charge: bank.branch(() => item('fee')),
          both: { try: both, confirm: both, cancel: both },
          decide: { try: decide, confirm: () => undefined, cancel: () => undefined },
        },
      });
    if (kind === 'declared')
      return from
        .saga('order')
        .step(
          'charge',
          bank.step(() => item('fee')),
        )
        .step('lines', stock.each(lines))
        .step('both', { run: both, compensate: both })
        .step('decide', { run: decide, pivot: true })
        .step('ship', { run: ship });
    return from.defineSaga('order', async (s) => {
      await s.step('charge', bank.step(item('fee')));
      await s.step('lines', stock.each(lines()));
      await s.step('both', { run: both, compensate: both });
      await s.step('decide', { run: decide, pivot: true });
      await s.step('ship', { run: ship });
    });
  }
}
