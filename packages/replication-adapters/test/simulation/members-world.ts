/*
 * Operators add, remove and replace members, also two at a time, while clients write and the network and the processes
 * fail. In some runs a member is lost for good. Every restart uses the first `members`. These promises are checked:
 *
 * - no acknowledged write is lost and no deleted key is back, when only the final members run
 * - a read of the newest value, or with a token, is right or fails
 * - once the faults end, a change that has begun comes to an end, and all members agree on who they are
 */
import { createRing } from '@quorate/hash-ring';
import {
  type MemberChange,
  memoryStore,
  type Replicated,
  type ReplicaStore,
  replicate,
  ReplicationError,
} from '@quorate/replication-adapters';
import { errorCode, sleep } from '@quorate/runtime';
import { nemesis, type Scenario, type SimProcess, type Simulation, twoPhases } from '@quorate/simulator';
import { createTransport } from '@quorate/transport';
import { Ledger, type Mode, valueOf } from './history-ledger.js';
import { simStore } from './sim-store.js';

const FAULTS_MS = 3_000;
const FIRST = ['n1', 'n2', 'n3'];
const IDS = [...FIRST, 'n4', 'n5'];
const ring = (members: readonly string[]) =>
  createRing(
    members.map((id) => ({ id })),
    { pointsPerWeight: 8 },
  );

/** How the calls of the operators ended. */
export const memberCounts: Record<string, number> = {};
const count = (what: string): void => void (memberCounts[what] = (memberCounts[what] ?? 0) + 1);

export function membersScenario(mode: Mode): Scenario {
  return {
    name: `members-${mode}`,
    options: { network: { sessionTimeoutMs: 500 } },
    async run(simulation) {
      const world = new World(simulation, mode);
      await simulation.runUntil(() => world.isWarm(), 30_000);
      const untilMs = simulation.nowMs + FAULTS_MS;
      for (let n = 0; n < 4; n++)
        simulation.after(simulation.random() * FAULTS_MS, () => void world.operate(untilMs));
      if (simulation.random() < 0.3) world.loseMember();
      const faults = ['crash', 'pause', 'partition', 'isolate', 'clog', 'reset'] as const;
      if (simulation.random() < 0.8) nemesis(simulation, { durationMs: FAULTS_MS, nodes: IDS, faults });
      await twoPhases(simulation, {
        faultsMs: FAULTS_MS,
        withinMs: 120_000,
        progress: () => world.converge(),
      });
    },
  };
}

class World {
  readonly #ledger = new Ledger();
  readonly #disks = new Map(IDS.map((id) => [id, memoryStore()]));
  readonly #nodes = new Map<string, Replicated<string>>();
  /** Nodes that never run again. */
  readonly #gone = new Set<string>();
  /** The nodes at which an operator waits for an answer, once for each call. */
  readonly #asked: Replicated<string>[] = [];
  /** With a ring, how many nodes keep a key. */
  readonly #n: number | undefined;
  #values = 0;
  #isCalm = false;

  constructor(
    private readonly simulation: Simulation,
    private readonly mode: Mode,
  ) {
    this.#n = mode === 'quorum' && simulation.random() < 0.5 ? 3 : undefined;
    for (const [id, disk] of this.#disks) {
      simulation.node(id, async (process) => {
        this.#nodes.delete(id);
        if (this.#gone.has(id)) return;
        const node = await this.#replicate(process, disk);
        this.#nodes.set(id, node);
        await this.#client(node, process);
      });
    }
  }

  isWarm(): boolean {
    return FIRST.every((id) => this.#ledger.promised(`${id} latest`) !== undefined);
  }

  loseMember(): void {
    const id = this.#pick(FIRST);
    this.#switchOff(id);
    // The mode allows the loss of writes that only this node has.
    if (!this.#acknowledgesAlone) return;
    for (const change of [...this.#ledger.changes.values()].flat())
      if (change.by === id) change.mayBeLost = true;
  }

  /** Tries changes until one is not refused, or the faults end. */
  async operate(untilMs: number): Promise<void> {
    while (this.simulation.nowMs < untilMs && (await this.#tryChange()) === 'CHANGE_REFUSED')
      await this.simulation.sleep(300);
  }

  async #tryChange(): Promise<string | undefined> {
    const running = [...this.#nodes].filter(([id, one]) => one.status().members.includes(id));
    const node = this.#nodes.get(this.#pick(running.map(([id]) => id)));
    if (node === undefined) return undefined;
    const { members } = node.status();
    const add = this.simulation.random() < 0.7 ? [this.#pick(IDS.slice(3))] : [];
    const leaver = add.length === 0 || this.simulation.random() < 0.6 ? [this.#pick(members)] : [];
    const remove = [...leaver, ...this.#gone].filter((id) => members.includes(id) && !add.includes(id));
    this.#asked.push(node);
    const outcome = await this.#change(node, { add, remove });
    this.#asked.splice(this.#asked.indexOf(node), 1);
    count(outcome);
    return outcome;
  }

  async converge(): Promise<void> {
    let wrong: readonly [string, string] | undefined = ['progress', 'nothing was compared'];
    for (let attempt = 0; wrong !== undefined; attempt++) {
      if (attempt > 60) {
        this.simulation.fail(...wrong);
        return;
      }
      await this.simulation.sleep(500);
      const statuses = [...this.#nodes].map(([id, node]) => ({ id, ...node.status() }));
      const members = statuses.find(({ complete }) => complete)?.members ?? [];
      const unsettled = statuses.some(
        (one) =>
          members.includes(one.id) &&
          (one.change !== undefined || !one.complete || String(one.members) !== String(members)),
      );
      if (members.length === 0 || unsettled) wrong = ['members', JSON.stringify(statuses)];
      // An open call may still add a node, which must not be switched off.
      else if ([...this.#nodes.values()].some((node) => this.#asked.includes(node)))
        wrong = ['members', 'a call of changeMembers has not ended'];
      else if (this.#isCalm) wrong = await this.#compare(members);
      else {
        for (const id of IDS) if (!members.includes(id)) this.#switchOff(id);
        // The clients get a last look at what the members have on their own.
        await this.simulation.sleep(600);
        this.#isCalm = true;
      }
    }
  }

  get #acknowledgesAlone(): boolean {
    return this.mode === 'causal' || this.mode === 'multi-primary';
  }

  #pick<T>(items: readonly T[]): T {
    return items[Math.floor(this.simulation.random() * items.length)] as T;
  }

  #switchOff(id: string): void {
    this.#gone.add(id);
    this.#nodes.delete(id);
    const machine = this.simulation.nodes.get(id);
    if (machine?.up === true) machine.crash();
  }

  async #change(node: Replicated<string>, change: MemberChange): Promise<string> {
    // An operator forces out only a node that is known to be off.
    const force = change.remove?.every((id) => this.#gone.has(id)) === true;
    try {
      await node.changeMembers(change, { timeoutMs: 4_000, force });
      return 'changed';
    } catch (error) {
      const code = errorCode(error) ?? '';
      if (!(error instanceof ReplicationError) && code !== 'INVALID_OPTION')
        this.simulation.fail('errors', String(error));
      return code;
    }
  }

  #replicate({ id, link, runtime }: SimProcess, disk: ReplicaStore): Promise<Replicated<string>> {
    const { mode } = this;
    const common = {
      members: FIRST,
      join: !FIRST.includes(id),
      store: simStore(disk, runtime, () => false),
      transport: createTransport(link, { runtime }),
      onError: ({ cause }: Error) => {
        if (cause instanceof TypeError || errorCode(cause) === 'STORE_DIVERGED')
          this.simulation.fail('errors', `${id}: ${String(cause instanceof Error && cause.stack)}`);
      },
    };
    if (mode === 'causal') return replicate({ ...common, mode, keepEntries: 2 });
    if (mode === 'primary')
      return replicate({ ...common, mode, heartbeatMs: 150, suspectMs: 400, keepEntries: 2 });
    const placed = this.#n === undefined ? {} : { n: this.#n, placement: ring };
    return replicate({ ...common, ...placed, mode, antiEntropyMs: 800, keepDeletionsMs: 200 });
  }

  /** Overwrites one key, writes others once and deletes them later, and reads the keys of all nodes. */
  async #client(node: Replicated<string>, { id, runtime }: SimProcess): Promise<void> {
    const written: string[] = [];
    const options = { timeoutMs: 1_200 };
    const change = async (key: string, value: string | undefined): Promise<void> => {
      const begun = this.#ledger.begin(key, value, id);
      const done = await (value === undefined ? node.delete(key, options) : node.write(key, value, options));
      begun.token = done.token;
    };
    for (let what = 0; !this.#isCalm; what = runtime.random()) {
      const value = String(++this.#values);
      try {
        if (what < 0.2) await change(`${id} latest`, value);
        else if (what < 0.4) await change(`key ${value}`, value).then(() => written.push(`key ${value}`));
        else if (what < 0.55 && written.length > 0) await change(written.shift() ?? '', undefined);
        else await this.#read(id, node, runtime.random());
      } catch (error) {
        if (!(error instanceof ReplicationError)) throw error;
      }
      await sleep(runtime, runtime.random() * 250);
    }
  }

  async #read(id: string, node: Replicated<string>, chance: number): Promise<void> {
    const keys = [...this.#ledger.changes.keys()];
    const key = keys[Math.floor(chance * keys.length)] ?? '';
    const promised = this.#ledger.promised(key);
    if (promised?.token === undefined || this.mode === 'multi-primary') return;
    const level = this.mode === 'causal' ? { atLeast: promised.token } : 'newest';
    const { value } = await node.read(key, { timeoutMs: 1_200, level });
    if (!this.#ledger.allows(key, value, promised))
      this.simulation.fail(
        'wrong answer',
        `${id} read ${String(value)} of ${key} after ${String(promised.value)}`,
      );
  }

  /** Reads the stores themselves, which takes no simulated time. */
  async #compare(members: readonly string[]): Promise<readonly [string, string] | undefined> {
    const placement = ring(members.toSorted());
    for (const key of this.#ledger.changes.keys()) {
      const owners = (this.#n === undefined ? members : placement.pick(key, this.#n)).filter(
        (id) => !this.#gone.has(id),
      );
      const values = await Promise.all(
        owners.map(async (id) => valueOf(this.mode, await this.#disks.get(id)?.get(key))),
      );
      const promised = this.#ledger.promised(key);
      const found = `${owners.join(', ')} have ${values.map(String).join(', ')} of ${key}`;
      if (new Set(values).size > 1) return ['convergence', found];
      if (this.#ledger.allows(key, values[0], promised)) continue;
      if (promised?.value === undefined) return ['deletion', `${found}, which was deleted`];
      return ['durability', `${found}, and ${promised.value} was acknowledged`];
    }
    return undefined;
  }
}
