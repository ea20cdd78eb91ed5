import { type CoreStatus, type Membership, type ReplicatedLog, startNode } from '@quorate/replicated-log';
import {
  createKvClient,
  type KvAnswer,
  KvMachine,
  type KvQuery,
  type KvResult,
} from '@quorate/replicated-log/kv';
import type { Simulation } from '@quorate/simulator';
import type { Transport } from '@quorate/transport';
import { type Journal, openJournal } from './journal.js';
import type { Draw, Protocol, ProtocolRun } from './protocol.js';

/** The longest wait for anything that must happen, in virtual milliseconds. */
export const WITHIN_MS = 30_000;
const CALL = { timeoutMs: 300 };

/** A node of a {@link KvGroup}. */
export type Log = ReplicatedLog<KvResult, KvQuery, KvAnswer>;

/** The things with which a node is started. */
interface NodeSetup {
  readonly id: string;
  readonly transport: Transport;
  readonly disk: Journal;
  readonly membership: Membership;
  readonly stateMachine?: KvMachine;
  readonly onError?: (error: unknown) => void;
}

/** Nodes of a key-value store on disks that a scenario can empty, copy and swap, and the writes that they have acknowledged. */
export class KvGroup<M, S extends CoreStatus> {
  readonly draw: Draw;
  readonly logs = new Map<string, Log>();
  readonly acknowledged: string[] = [];
  readonly #cores: ProtocolRun<M, S>;
  #keys = 0;

  constructor(
    private readonly simulation: Simulation,
    private readonly protocol: Protocol<M, S>,
    { changesMembers }: { readonly changesMembers: boolean },
  ) {
    const random = simulation.stream('options');
    this.draw = <T>(...from: readonly T[]): T => from[Math.floor(random() * from.length)] as T;
    this.#cores = protocol.configure(this.draw, changesMembers, false);
  }

  /** Starts a node and its transport. Call it in the node's simulated process. */
  async start({
    id,
    transport,
    disk,
    membership,
    stateMachine = new KvMachine(),
    onError,
  }: NodeSetup): Promise<Log> {
    const log = await startNode({
      core: (recovered, seed) => this.#cores.create({ id, seed, membership, recovered }),
      codec: this.protocol.codec,
      transport,
      storage: await openJournal(disk),
      stateMachine,
      tickMs: 10,
      snapshotEntries: this.draw(8, 10_000),
      keepEntries: 0,
      onError: (error) => onError?.(error),
    });
    await transport.start();
    this.logs.set(id, log);
    return log;
  }

  /** Reads the last acknowledged key, which must be there, and writes a new one. The calls may fail. */
  async readAndWrite(log: Log, prefix = 'key'): Promise<void> {
    const kv = createKvClient(log);
    try {
      const known = this.acknowledged.at(-1);
      if (known !== undefined && (await kv.get(known, CALL)) === undefined)
        this.simulation.fail('lost write', `${log.id} does not have ${known}`);
      const key = `${prefix} ${String(++this.#keys)}`;
      await kv.put(key, 'x', CALL);
      this.acknowledged.push(key);
    } catch {
      // Faults make calls fail. The next one tries again.
    }
  }

  /** Runs until this many more writes are acknowledged. */
  writes(count: number): Promise<void> {
    const wanted = this.acknowledged.length + count;
    return this.until(() => this.acknowledged.length >= wanted);
  }

  /** Runs until these nodes know the name of their cluster. */
  named(ids: readonly string[]): Promise<void> {
    return this.until(() => ids.every((id) => this.logs.get(id)?.status().cluster !== undefined));
  }

  async until(holds: () => boolean): Promise<void> {
    await this.simulation.runUntil(holds, WITHIN_MS);
  }
}
