import {
  type CoreStatus,
  founding,
  joining,
  type Membership,
  recoverLog,
  type ReplicatedLog,
  startNode,
} from '@quorate/replicated-log';
import {
  createKvClient,
  type KvAnswer,
  KvMachine,
  type KvQuery,
  type KvResult,
} from '@quorate/replicated-log/kv';
import { sleep } from '@quorate/runtime';
import { nemesis, type Scenario, type SimProcess, type Simulation } from '@quorate/simulator';
import { createTransport } from '@quorate/transport';
import { type Journal, openJournal } from './journal.js';
import type { Draw, Protocol, ProtocolRun } from './protocol.js';

const MISTAKES = ['old names', 'new names', 'old directories', 'wrong lists'] as const;
const FOUNDERS = ['n1', 'n2', 'n3'];
const NEWCOMERS = ['n4', 'n5'];
const FAULTS_MS = 800;
const WITHIN_MS = 30_000;
const CALL = { timeoutMs: 300 };

type Log = ReplicatedLog<KvResult, KvQuery, KvAnswer>;

/**
 * An operator starts two nodes in a wrong way. Either two of three members are lost, and come back empty under their old
 * names, empty under new ones, or from old directories. Or the cluster is whole, and two empty nodes get wrong lists of
 * voters. The two reach a member before they reach each other, which is the limit that the manual states.
 *
 * Neither of them ever leads, and no read misses an acknowledged write. Then the operator does what the manual says: recovers
 * the survivor if the majority is lost, and adds two new nodes. In the end every member works and has every write.
 */
export function operatorScenario<M, S extends CoreStatus>(
  protocol: Protocol<M, S>,
  plan: { readonly name: string },
): Scenario {
  return {
    name: plan.name,
    options: { network: { sessionTimeoutMs: 300 } },
    run: (simulation) => new Run(simulation, protocol).run(),
  };
}

class Run<M, S extends CoreStatus> {
  readonly #draw: Draw;
  readonly #cores: ProtocolRun<M, S>;
  /** The disk and the first membership of each node that the operator has started. */
  readonly #setups = new Map<string, { readonly disk: Journal; readonly membership: Membership }>();
  readonly #logs = new Map<string, Log>();
  readonly #machines = new Map<string, KvMachine>();
  readonly #acknowledged: string[] = [];
  #mistaken: readonly string[] = [];
  #isWriting = true;
  #keys = 0;

  constructor(
    private readonly simulation: Simulation,
    private readonly protocol: Protocol<M, S>,
  ) {
    const random = simulation.stream('options');
    this.#draw = <T>(...from: readonly T[]): T => from[Math.floor(random() * from.length)] as T;
    this.#cores = protocol.configure(this.#draw, true, false);
  }

  async run(): Promise<void> {
    const { simulation } = this;
    for (const id of [...FOUNDERS, ...NEWCOMERS]) simulation.node(id, (process) => this.#boot(process));
    for (const id of FOUNDERS) this.#start(id, [], founding(FOUNDERS));
    await this.#until(() => FOUNDERS.every((id) => this.#logs.get(id)?.status().cluster !== undefined));
    const backups = new Map(FOUNDERS.map((id) => [id, [...this.#diskOf(id)]]));
    await this.#writes();
    // Long enough for every member to have the writes, and to tell the others that it is past its backup.
    this.#isWriting = false;
    await simulation.runFor(700);

    const mistake = this.#draw(...MISTAKES);
    const survivor = this.#draw(...FOUNDERS);
    await this.#make(mistake, survivor, backups);
    simulation.invariant('takeover', () => this.#usurper());
    this.#isWriting = true;
    nemesis(simulation, {
      durationMs: FAULTS_MS,
      faults: ['pause', 'partition', 'isolate', 'clog', 'reset'],
    });
    await simulation.runFor(FAULTS_MS);
    simulation.heal();

    if (mistake !== 'wrong lists') await this.#recover(survivor);
    this.#mistaken = [];
    const voters = [
      ...(mistake === 'wrong lists' ? this.#draw(FOUNDERS, [survivor]) : [survivor]),
      ...NEWCOMERS,
    ];
    await this.#changeTo(voters);
    await this.#writes();
    this.#isWriting = false;
    await this.#until(() => voters.every((id) => this.#isWhole(id)));
  }

  async #make(
    mistake: (typeof MISTAKES)[number],
    survivor: string,
    backups: ReadonlyMap<string, Journal>,
  ): Promise<void> {
    const lost = mistake === 'wrong lists' ? [] : FOUNDERS.filter((id) => id !== survivor);
    for (const id of lost) this.#stop(id);
    if (this.#draw(true, false)) this.#start(survivor, this.#diskOf(survivor), founding(FOUNDERS));
    const pair = mistake.startsWith('old') ? lost : NEWCOMERS;
    const apart = this.simulation.network.partition(pair.map((id) => [id]));
    for (const id of pair) {
      const lists = [
        [survivor, ...pair],
        [survivor, id],
        [...FOUNDERS, id],
        [...FOUNDERS, ...pair],
      ];
      const voters = mistake === 'wrong lists' ? this.#draw(...lists) : [survivor, ...pair];
      this.#start(id, mistake === 'old directories' ? (backups.get(id) ?? []) : [], founding(voters));
    }
    this.#mistaken = pair;
    await this.simulation.runFor(this.#draw(300, 600));
    apart();
  }

  /** Makes the survivor's log the beginning of a new cluster. The newcomers may get a list of voters again. */
  async #recover(survivor: string): Promise<void> {
    const old = this.#diskOf(survivor);
    for (const id of [...this.#setups.keys()]) this.#stop(id);
    const disk: Journal = [];
    await recoverLog(await openJournal(old), await openJournal(disk), survivor);
    this.#start(survivor, disk, founding([survivor]));
    for (const id of NEWCOMERS) this.#start(id, [], this.#draw(joining(), founding([survivor, id])));
  }

  async #changeTo(voters: readonly string[]): Promise<void> {
    let call: Promise<unknown> | undefined;
    let isDone = false;
    await this.#until(() => {
      const leader = [...this.#logs.values()].find((log) => log.status().leader === log.id);
      call ??= leader?.changeMembership({ voters, learners: [] }, { timeoutMs: 1_000 }).then(
        () => (isDone = true),
        () => this.simulation.after(50, () => (call = undefined)),
      );
      return isDone;
    });
  }

  #start(id: string, disk: Journal, membership: Membership): void {
    this.#stop(id);
    this.#setups.set(id, { disk, membership });
    this.simulation.nodes.get(id)?.start();
  }

  #stop(id: string): void {
    this.simulation.nodes.get(id)?.crash();
    this.#logs.delete(id);
    this.#setups.delete(id);
  }

  #diskOf(id: string): Journal {
    return this.#setups.get(id)?.disk ?? [];
  }

  #writes(): Promise<void> {
    const wanted = this.#acknowledged.length + this.#draw(4, 12);
    return this.#until(() => this.#acknowledged.length >= wanted);
  }

  async #until(holds: () => boolean): Promise<void> {
    await this.simulation.runUntil(holds, WITHIN_MS);
  }

  #usurper(): string | undefined {
    const id = this.#mistaken.find((one) => this.#logs.get(one)?.status().leader === one);
    return id && `${id} leads without the log of its cluster`;
  }

  #isWhole(id: string): boolean {
    const machine = this.#machines.get(id);
    const has = (key: string): boolean => machine?.query({ type: 'get', key }).length === 1;
    return this.#logs.get(id)?.health().status === 'working' && this.#acknowledged.every(has);
  }

  async #boot({ id, link, runtime }: SimProcess): Promise<void> {
    const setup = this.#setups.get(id);
    if (setup === undefined) return;
    const transport = createTransport(link, { runtime });
    const stateMachine = new KvMachine();
    const log = await startNode({
      core: (recovered, seed) => this.#cores.create({ id, seed, membership: setup.membership, recovered }),
      codec: this.protocol.codec,
      transport,
      storage: await openJournal(setup.disk),
      stateMachine,
      tickMs: 10,
      snapshotEntries: this.#draw(8, 10_000),
      keepEntries: 0,
      onError: () => undefined,
    });
    await transport.start();
    this.#logs.set(id, log);
    this.#machines.set(id, stateMachine);
    for (;;) {
      if (this.#isWriting) await this.#act(log).catch(() => undefined);
      await sleep(runtime, runtime.random() * 100);
    }
  }

  async #act(log: Log): Promise<void> {
    const kv = createKvClient(log);
    const known = this.#acknowledged.at(-1);
    if (known !== undefined && (await kv.get(known, CALL)) === undefined)
      this.simulation.fail('lost write', `${log.id} does not have ${known}`);
    const key = `key ${String(++this.#keys)}`;
    await kv.put(key, 'x', CALL);
    this.#acknowledged.push(key);
  }
}
