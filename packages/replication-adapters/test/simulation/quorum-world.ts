import { createRing } from '@quorate/hash-ring';
import { VersionVector } from '@quorate/logical-clocks';
import {
  memoryStore,
  type MultiPrimaryOptions,
  type MultiPrimaryReplicated,
  type QuorumOptions,
  type QuorumReplicated,
  type ReplicaStore,
  replicate,
  ReplicationError,
} from '@quorate/replication-adapters';
import {
  mapModel,
  nemesis,
  type Scenario,
  type SimProcess,
  type Simulation,
  twoPhases,
} from '@quorate/simulator';
import { createTransport, type Transport } from '@quorate/transport';
import { decodeVersions, nameOf, NO_VERSIONS, type Versions } from '../../src/core/versions.js';
import { DiskError, simStore } from './sim-store.js';

/*
 * Groups without a primary under faults. Reads of the newest value are linearizable; the versions that are left in the
 * end cover every acknowledged write, replaced or not; and after the healing all owners have the same data, and no
 * other node has any. Deletions are forgotten then, and the next write of each key reaches all its owners. Counters have
 * every acknowledged addition.
 */

const FAULTS_MS = 1_500;
const KEYS = ['a', 'b', 'c', 'd', 'e'];
const COUNTER = 'counter';

export interface QuorumPlan {
  readonly name: string;
  readonly nodes: number;
  readonly options:
    Pick<MultiPrimaryOptions<string>, 'mode'> | Pick<QuorumOptions<string>, 'mode' | 'n' | 'sloppy'>;
  /** Whether reads and writes of the stores fail now and then. */
  readonly failingDisks?: boolean;
  readonly plant?: (store: ReplicaStore) => ReplicaStore;
  /** @defaultValue 1_000 */
  readonly keepDeletionsMs?: number;
  readonly plantTransport?: (transport: Transport) => Transport;
}

export function quorumScenario(plan: QuorumPlan): Scenario {
  return {
    name: plan.name,
    options: { network: { sessionTimeoutMs: 200, straggle: 0.02 }, clock: { maxSkewMs: 500 } },
    async run(simulation) {
      const world = new QuorumWorld(simulation, plan);
      await simulation.runUntil(() => world.acknowledged.length > 5, 20_000);
      nemesis(simulation, {
        durationMs: FAULTS_MS,
        faults: ['crash', 'kill', 'pause', 'partition', 'bridge', 'isolate', 'clog', 'reset', 'clock-jump'],
      });
      await twoPhases(simulation, {
        faultsMs: FAULTS_MS,
        withinMs: 30_000,
        progress: () => world.converge(),
      });
    },
  };
}

class QuorumWorld {
  readonly acknowledged: { readonly key: string; readonly version: string }[] = [];
  readonly #disks = new Map<string, ReplicaStore>();
  readonly #ids: readonly string[];
  readonly #owners: (key: string) => readonly string[];
  readonly #nodes = new Map<string, QuorumReplicated<string>>();
  /** The sum of all confirmed additions to the counter, and of those with an unknown outcome. */
  readonly #added = { certainly: 0, perhaps: 0 };
  #calm = false;

  constructor(
    private readonly simulation: Simulation,
    private readonly plan: QuorumPlan,
  ) {
    this.#ids = Array.from({ length: plan.nodes }, (_, at) => `n${String(at + 1)}`);
    const ring = createRing(this.#ids);
    const n = 'n' in plan.options ? (plan.options.n ?? plan.nodes) : plan.nodes;
    this.#owners = (key) => ring.pick(key, n);
    const newest = plan.options.mode === 'quorum' && plan.options.sloppy !== true;
    const history = newest ? simulation.history(mapModel) : undefined;
    for (const id of this.#ids) {
      this.#disks.set(id, memoryStore());
      simulation.node(id, async (process) => {
        const node = await this.#boot(process, ring);
        this.#nodes.set(id, node);
        for (let client = 0; client < 2; client++) {
          const name = `${id}.${String(client)}.${String(process.restarts)}`;
          void this.#client(name, node, process, history);
        }
      });
    }
  }

  async #boot(
    { id, link, runtime }: SimProcess,
    placement: ReturnType<typeof createRing>,
  ): Promise<QuorumReplicated<string>> {
    const disk = this.#disks.get(id) ?? memoryStore();
    const transport = createTransport(link, { runtime });
    let started = false;
    const node = await replicate<string>({
      ...this.plan.options,
      ...(this.plan.options.mode === 'quorum' && { placement }),
      members: this.#ids,
      store: simStore(
        this.plan.plant?.(disk) ?? disk,
        runtime,
        () => this.plan.failingDisks === true && started && !this.#calm,
      ),
      transport: this.plan.plantTransport?.(transport) ?? transport,
      antiEntropyMs: 100,
      onError: () => undefined,
      keepDeletionsMs: this.plan.keepDeletionsMs ?? 1_000,
    });
    started = true;
    return node;
  }

  async #count(node: QuorumReplicated<string>): Promise<void> {
    if (!('counter' in node)) return;
    this.#added.perhaps++;
    await (node as MultiPrimaryReplicated<string>).counter(COUNTER).add(1, { timeoutMs: 300 });
    this.#added.certainly++;
  }

  async #client(
    name: string,
    node: QuorumReplicated<string>,
    { runtime }: SimProcess,
    history:
      | ReturnType<
          typeof this.simulation.history<
            unknown,
            Parameters<typeof mapModel.apply>[1],
            Parameters<typeof mapModel.apply>[2]
          >
        >
      | undefined,
  ): Promise<void> {
    for (let count = 0; !this.#calm; count++) {
      const key = KEYS[Math.floor(runtime.random() * KEYS.length)] ?? 'a';
      const what = runtime.random();
      const value = `${name} ${String(count)}`;
      const write = async (): Promise<undefined> => {
        const options = { timeoutMs: 300 };
        const { version } =
          what < 0.1 ? await node.delete(key, options) : await node.write(key, value, options);
        this.acknowledged.push({ key, version });
        return undefined;
      };
      const read = async (): Promise<string | undefined> =>
        (await node.read(key, { level: history === undefined ? 'eventual' : 'newest', timeoutMs: 300 }))
          .value;
      try {
        if (what > 0.9) await this.#count(node);
        else if (what >= 0.5) await (history?.record(name, { type: 'read', key }, read) ?? read());
        else
          await (history?.record(
            name,
            what < 0.1 ? { type: 'remove', key } : { type: 'write', key, value },
            write,
          ) ?? write());
      } catch (error) {
        if (!(error instanceof ReplicationError || error instanceof DiskError)) {
          this.simulation.fail('errors', `${name} got ${String(error)}`, error);
        }
      }
      await new Promise<void>((resolve) => runtime.setTimer(runtime.random() * 20, resolve));
    }
  }

  /** Ends the clients, and waits until every owner has the same versions and no other node has any. */
  async converge(): Promise<void> {
    this.#calm = true;
    await this.#agree();
    for (const { key, version } of this.acknowledged) {
      const [owner = ''] = this.#owners(key);
      const versions = await this.#versions(owner, key);
      // It was deleted, and all members agreed to forget it.
      if (versions === NO_VERSIONS) continue;
      const { context } = versions;
      const written = VersionVector.decode(Buffer.from(version, 'base64url'));
      if (!['equal', 'after'].includes(context.compare(written))) {
        this.simulation.fail(
          'durability',
          `a write of ${key} was acknowledged as ${written.toString()} and ${context.toString()} is left`,
        );
      }
    }
    await this.#checkCounter();
    await this.#writeAgain();
  }

  async #agree(): Promise<void> {
    let different: string | undefined = 'not compared yet';
    for (let attempt = 0; different !== undefined; attempt++) {
      if (attempt > 100) throw new Error(different);
      await this.simulation.sleep(100);
      different = await this.#difference();
    }
  }

  async #checkCounter(): Promise<void> {
    const [node] = this.#nodes.values();
    if (node === undefined || !('counter' in node)) return;
    const sum = await (node as MultiPrimaryReplicated<string>).counter(COUNTER).value();
    const { certainly, perhaps } = this.#added;
    if (sum < certainly || sum > perhaps)
      this.simulation.fail(
        'counter',
        `${String(sum)} of ${String(certainly)} to ${String(perhaps)} additions are left`,
      );
  }

  /** Waits until deletions are forgotten, and writes every key again. */
  async #writeAgain(): Promise<void> {
    const nodes = [...this.#nodes.values()];
    for (let attempt = 0; nodes.some((node) => node.status().deletions > 0); attempt++) {
      if (attempt > 200) throw new Error('deletions are kept for ever');
      await this.simulation.sleep(100);
    }
    for (const key of KEYS) {
      const node = nodes[Math.floor(this.simulation.random() * nodes.length)];
      await node?.write(key, 'again', { timeoutMs: 5_000 });
    }
    await this.#agree();
    for (const key of KEYS) {
      for (const owner of this.#owners(key)) {
        const values = (await this.#versions(owner, key)).values.map(({ value }) =>
          String(value && Buffer.from(value)),
        );
        if (!values.includes('"again"'))
          this.simulation.fail(
            'swallowed',
            `${owner} has ${values.join()} of ${key}, which was written again`,
          );
      }
    }
  }

  async #difference(): Promise<string | undefined> {
    for (const key of [...KEYS, COUNTER]) {
      const [first = '', ...others] = this.#owners(key);
      const expected = nameOf(await this.#versions(first, key));
      for (const id of this.#ids) {
        const name = nameOf(await this.#versions(id, key));
        const right = id === first || others.includes(id) ? expected : nameOf(NO_VERSIONS);
        if (name !== right) return `${id} has other versions of ${key} than it should`;
      }
    }
    return undefined;
  }

  async #versions(id: string, key: string): Promise<Versions> {
    const value = (await this.#disks.get(id)?.get(key))?.value;
    return value === undefined ? NO_VERSIONS : decodeVersions(value);
  }
}
