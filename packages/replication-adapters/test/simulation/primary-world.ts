import {
  type Ack,
  memoryStore,
  type PrimaryLease,
  type PrimaryOptions,
  type PrimaryReplicated,
  type ReplicaStore,
  replicate,
  replicationEvents,
  ReplicationError,
} from '@quorate/replication-adapters';
import type { Runtime } from '@quorate/runtime';
import {
  type FaultKind,
  type FaultName,
  type History,
  mapModel,
  type MapInput,
  nemesis,
  type RegisterOutput,
  type Scenario,
  type SimProcess,
  type Simulation,
  twoPhases,
} from '@quorate/simulator';
import { createTransport, type Transport } from '@quorate/transport';
import { DiskError, simStore } from './sim-store.js';

/*
 * A group with a primary under faults, with clients in the processes of its nodes. These promises are checked:
 *
 * - reads of the newest value and synchronous writes are linearizable
 * - no acknowledged write is lost, unless it was reported as degraded; synchronous writes are never lost
 * - lost writes were handed over with their content, unless their disk was lost too
 * - a session reads its own writes on every node
 * - after the healing every node has the same entries, and deleted keys stay deleted
 */

const FAULTS_MS = 1_500;
const CALM_MS = 20_000;
const KEYS = ['a', 'b', 'c', 'd'];
const FAULTS: readonly (FaultName | FaultKind)[] = [
  ...(['crash', 'kill', 'pause', 'partition', 'bridge', 'isolate', 'clog', 'reset'] as const),
  ...(['clock-jump', 'clock-drift'] as const),
];

/** Counts of events in the runs, so that a test can check that the hard cases occurred. */
export const counts = { acknowledged: 0, degraded: 0, handedOver: 0, lostDisks: 0, tokensLost: 0, epochs: 0 };

export interface PrimaryPlan {
  readonly name: string;
  readonly nodes: number;
  readonly ack: Ack;
  readonly copies?: number;
  /** @defaultValue 20 */
  readonly keepEntries?: number;
  /** Whether one disk may be lost. */
  readonly losesDisk?: boolean;
  /** Whether a lease decides who tries to lead, instead of the members. */
  readonly leased?: boolean;
  readonly plant?: {
    readonly store?: (store: ReplicaStore) => ReplicaStore;
    readonly transport?: (transport: Transport) => Transport;
  };
}

interface Acknowledged {
  readonly value: string;
  readonly version: string;
  readonly degraded: boolean;
  readonly by: string;
}

export function primaryScenario(plan: PrimaryPlan): Scenario {
  return {
    name: plan.name,
    options: {
      network: { sessionTimeoutMs: 200, straggle: 0.02 },
      clock: { maxSkewMs: 500, maxDriftPpm: 10_000 },
    },
    async run(simulation) {
      const world = new World(simulation, plan);
      // A node reports what it survives; a mistake in its own code must not hide there.
      const end = replicationEvents.failed.subscribe(({ error }) => {
        if (error instanceof TypeError) world.mistake ??= error;
      });
      await simulation.runUntil(() => world.acknowledged.length > 5, CALM_MS);
      world.failing = simulation.random() < 0.5;
      nemesis(simulation, { durationMs: FAULTS_MS, faults: FAULTS, target: () => world.primary() });
      if (plan.losesDisk === true) world.loseDisk(simulation.random() * FAULTS_MS);
      await twoPhases(simulation, {
        faultsMs: FAULTS_MS,
        withinMs: CALM_MS,
        progress: () => world.calmDown(),
      });
      end();
      await world.judge();
    },
  };
}

class World {
  readonly acknowledged: Acknowledged[] = [];
  /**
   * Reads that missed an earlier write of the same session. That is only allowed if a fail-over took the write back.
   */
  readonly #missed: { readonly own: string; readonly token: string; readonly what: string }[] = [];
  readonly #handedOver = new Set<string>();
  readonly #disks = new Map<string, ReplicaStore>();
  readonly #nodes = new Map<string, PrimaryReplicated<string>>();
  readonly #ids: readonly string[];
  readonly #history: History<MapInput, RegisterOutput> | undefined;
  readonly #leases: Leases;
  #values = 0;
  #calm = false;
  #lostDisk = false;
  failing = false;
  mistake: TypeError | undefined;

  constructor(
    private readonly simulation: Simulation,
    private readonly plan: PrimaryPlan,
  ) {
    this.#ids = Array.from({ length: plan.nodes }, (_, at) => `n${String(at + 1)}`);
    this.#leases = new Leases(simulation);
    // Writes that only the primary has may be lost, which no order of operations explains.
    this.#history = plan.ack === 'sync' ? simulation.history(mapModel) : undefined;
    for (const id of this.#ids) {
      this.#disks.set(id, memoryStore());
      simulation.node(id, (process) => this.#boot(process));
    }
  }

  primary(): string | undefined {
    return this.#ids.find((id) => this.#nodes.get(id)?.status().role === 'primary');
  }

  /** Takes a node down for a moment and gives it an empty disk. */
  loseDisk(atMs: number): void {
    const id = this.#ids[Math.floor(this.simulation.random() * this.#ids.length)] ?? '';
    this.simulation.after(atMs, () => {
      const node = this.simulation.nodes.get(id);
      if (node?.up !== true) return;
      node.crash();
      this.#disks.set(id, memoryStore());
      this.#lostDisk = true;
      counts.lostDisks++;
      this.simulation.after(20, () => {
        if (!node.up) node.start();
      });
    });
  }

  async #boot(process: SimProcess): Promise<void> {
    const { id, runtime, link } = process;
    const { plant } = this.plan;
    // Calls to the node from before its restart would never end.
    this.#nodes.delete(id);
    const plain = createTransport(link, { runtime });
    const transport = plant?.transport?.(plain) ?? plain;
    const disk = this.#disks.get(id) ?? memoryStore();
    const store = simStore(plant?.store?.(disk) ?? disk, runtime, () => this.failing && !this.#calm);
    let node: PrimaryReplicated<string>;
    try {
      node = await replicate<string>(this.#options(runtime, store, transport));
    } catch {
      // The disk failed at the start: a supervisor would start the process again.
      process.exit();
      this.simulation.after(20, () => {
        const again = this.simulation.nodes.get(id);
        if (again?.up === false) again.start();
      });
      return;
    }
    this.#nodes.set(id, node);
    for (let client = 0; client < 2; client++)
      void this.#client(`${id}.${String(client)}.${String(process.restarts)}`, node, runtime);
  }

  #options(runtime: Runtime, store: ReplicaStore, transport: Transport): PrimaryOptions<string> {
    const { ack, copies, leased } = this.plan;
    return {
      mode: 'primary',
      store,
      transport,
      ack,
      members: this.#ids,
      heartbeatMs: 20,
      suspectMs: 100,
      degradeAfterMs: 50,
      onError: () => undefined,
      keepEntries: this.plan.keepEntries ?? 20,
      ...(copies !== undefined && { copies }),
      ...(leased === true && { lease: (signal) => this.#leases.acquire(runtime, signal) }),
      onLostWrites: (writes) => {
        for (const { version } of writes) {
          counts.handedOver++;
          this.#handedOver.add(version);
        }
      },
    };
  }

  async #client(name: string, node: PrimaryReplicated<string>, runtime: Runtime): Promise<void> {
    let token: string | undefined;
    const versions = new Map<string, string>();
    while (!this.#calm) {
      const key = KEYS[Math.floor(runtime.random() * KEYS.length)] ?? 'a';
      const what = runtime.random();
      try {
        if (what < 0.5) {
          const value = `${name} ${String(++this.#values)}`;
          const deletes = what < 0.1;
          const input: MapInput = deletes ? { type: 'remove', key } : { type: 'write', key, value };
          const work = async (): Promise<undefined> => {
            const options = { timeoutMs: 300 };
            const done = deletes ? await node.delete(key, options) : await node.write(key, value, options);
            token = done.token;
            versions.set(key, done.version);
            this.acknowledged.push({ value, version: done.version, degraded: done.degraded, by: name });
            counts.acknowledged++;
            if (done.degraded) counts.degraded++;
            return undefined;
          };
          await (this.#history === undefined ? work() : this.#history.record(name, input, work));
        } else if (what < 0.75 && this.#history !== undefined) {
          await this.#history.record(name, { type: 'read', key }, async () => {
            return (await node.read(key, { level: 'newest', timeoutMs: 300 })).value;
          });
        } else if (token !== undefined) {
          const found = await node.read(key, { level: { atLeast: token }, timeoutMs: 300 });
          const own = versions.get(key);
          if (own !== undefined && found.version !== null && seqOf(found.version) < seqOf(own)) {
            this.#missed.push({
              own,
              token,
              what: `${name} wrote ${key} at ${own} and read ${found.version}`,
            });
          }
          token = found.token;
        }
      } catch (error) {
        if (!(error instanceof ReplicationError || error instanceof DiskError)) {
          this.simulation.fail('errors', `${name} got ${String(error)}`, error);
        }
        if (error instanceof ReplicationError && error.code === 'TOKEN_LOST') {
          counts.tokensLost++;
          token = undefined;
          versions.clear();
        }
      }
      await new Promise<void>((resolve) => runtime.setTimer(runtime.random() * 20, resolve));
    }
  }

  /** Ends the clients, writes once more through every node, and waits until all nodes have the same data. */
  async calmDown(): Promise<void> {
    this.#calm = true;
    for (const id of this.#ids) {
      await this.#eventually(async () => {
        const node = this.#nodes.get(id);
        if (node === undefined) throw new Error(`${id} is starting`);
        await node.write('last', id, { ack: 'sync', timeoutMs: 300 });
      });
    }
    await this.#eventually(() => {
      const ends = this.#ids.map((id) => {
        const status = this.#nodes.get(id)?.status();
        return `${String(status?.seq)} ${String(status?.epoch)}`;
      });
      if (new Set(ends).size > 1) throw new Error(`the logs end at ${ends.join(', ')}`);
    });
  }

  async #eventually(work: () => Promise<void> | void): Promise<void> {
    for (let attempt = 0; ; attempt++) {
      try {
        await work();
        return;
      } catch (error) {
        if (attempt > 200) throw error;
      }
      await this.simulation.sleep(50);
    }
  }

  async judge(): Promise<void> {
    if (this.mistake !== undefined) {
      this.simulation.fail('errors', String(this.mistake.stack), this.mistake);
    }
    const disks = [...this.#disks.values()];
    const [first] = disks as [ReplicaStore];
    for (const key of [...KEYS, 'last']) {
      const values = await Promise.all(
        disks.map(async (disk) => {
          const value = (await disk.get(key))?.value;
          return value === undefined ? 'nothing' : Buffer.from(value).toString();
        }),
      );
      if (new Set(values).size > 1) {
        this.simulation.fail('convergence', `the nodes have ${values.join(', ')} of ${key}`);
      }
    }
    const survived = async (version: string): Promise<boolean> => {
      return (await first.at(seqOf(version)))?.epoch === Number(version.split('.')[0]);
    };
    for (const { own, token, what } of this.#missed) {
      // A token covers the earlier writes of its epoch, even if they are lost later. That of another epoch covers only
      // its own branch of the log, and a write can be missing there and return with the next fail-over.
      const covered =
        own.split('.')[0] === token.split('.')[0] || ((await survived(own)) && (await survived(token)));
      if (covered) this.simulation.fail('read your writes', what);
    }
    for (const { value, version, degraded, by } of this.acknowledged) {
      if (await survived(version)) continue;
      const promised = this.plan.ack === 'sync' || (this.plan.ack === 'semi-sync' && !degraded);
      if (promised)
        this.simulation.fail('durability', `${version} (${value}) of ${by} was acknowledged and is lost`);
      if (!this.#handedOver.has(version) && !this.#lostDisk) {
        this.simulation.fail('silent loss', `${version} (${value}) of ${by} is lost, and nobody was told`);
      }
    }
    counts.epochs += new Set(this.acknowledged.map(({ version }) => version.split('.')[0])).size - 1;
  }
}

const seqOf = (version: string): number => Number(version.split(/[.@]/)[1]);

/** A lock service beyond the reach of the faults: leases of 100 ms, renewed while their holder runs. */
class Leases {
  #holder: { untilMs: number } | undefined;

  constructor(private readonly simulation: Simulation) {}

  async acquire(runtime: Runtime, signal: AbortSignal): Promise<PrimaryLease> {
    while (this.#holder !== undefined && this.#holder.untilMs > this.simulation.nowMs) {
      signal.throwIfAborted();
      await new Promise<void>((resolve) => runtime.setTimer(10, resolve));
    }
    const mine = { untilMs: 0 };
    this.#holder = mine;
    const lost = new AbortController();
    const renew = (): void => {
      if (this.#holder !== mine) {
        lost.abort(new Error('somebody else has the lease'));
        return;
      }
      mine.untilMs = this.simulation.nowMs + 100;
      runtime.setTimer(30, renew);
    };
    renew();
    return {
      signal: lost.signal,
      release: () => {
        if (this.#holder === mine) this.#holder = undefined;
        return Promise.resolve();
      },
    };
  }
}
