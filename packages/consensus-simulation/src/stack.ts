import type { Term } from '@quorate/durable-log';
import { createFileLog } from '@quorate/durable-log/file';
import {
  type ConsensusCore,
  type CoreStatus,
  type Effects,
  type MessageCodec,
  type ReplicatedLog,
  type Session,
  startNode,
  type StateMachine,
  witnessMachine,
} from '@quorate/replicated-log';
import type { KvAnswer, KvQuery, KvResult } from '@quorate/replicated-log/kv';
import { errorCode } from '@quorate/runtime';
import { SimDiskError, type SimNode, type SimProcess, type Simulation } from '@quorate/simulator';
import { createTransport } from '@quorate/transport';
import { FragileMoments } from './fragile-moments.js';
import { Oracle } from './oracle.js';
import type { ProtocolRun } from './protocol.js';

/** Options of a {@link Stack}. */
export interface StackOptions<M, S extends CoreStatus> {
  readonly nodes: readonly string[];
  /** The first voters; the other nodes start without a membership. */
  readonly founders: readonly string[];
  /** Nodes that are witnesses whenever they are voters. */
  readonly witnesses: readonly string[];
  readonly tickMs: number;
  readonly snapshotEntries: number;
  readonly keepEntries: number;
  readonly segmentBytes: number;
  readonly protocol: ProtocolRun<M, S>;
  readonly codec: MessageCodec<M>;
}

/** One run of a node, from its start to its crash or stop. */
export interface Life {
  /** A write at a witness resolves with `undefined`. */
  readonly log: ReplicatedLog<KvResult, KvQuery, KvAnswer>;
  readonly session: Promise<Session<KvResult> | undefined>;
}

/**
 * Runs the published packages together on simulated machines: file logs on simulated disks, `createTransport` over the
 * simulated link, `startNode` with the protocol under test, and the key-value machine. A supervisor restarts nodes that
 * stopped because of their disks. If a node stops for any other reason, the run fails.
 */
export class Stack<M, S extends CoreStatus> {
  readonly oracle: Oracle<M, S>;
  readonly moments = new FragileMoments();
  /** The latest term that each node has led. */
  readonly #led = new Map<string, Term>();
  /** The commit index with which each leader began, until it commits itself. */
  readonly #inherited = new Map<string, number>();
  readonly #lives = new Map<string, Life>();

  constructor(
    readonly simulation: Simulation,
    readonly options: StackOptions<M, S>,
  ) {
    const { protocol } = options;
    this.oracle = new Oracle(options.witnesses, (core, effects) => {
      this.#notice(core, effects);
      return protocol.inspect?.(core, effects);
    });
    simulation.invariant('consensus', () => {
      const { violation } = this.oracle;
      return violation && `${violation.property}: ${violation.what}`;
    });
    for (const id of options.nodes) simulation.node(id, (process) => this.#boot(process));
  }

  node(id: string): SimNode {
    const node = this.simulation.nodes.get(id);
    if (node === undefined) throw new Error(`no node ${id}`);
    return node;
  }

  /** The current run of a node, if the node can be called: up, started and not paused. */
  life(id: string | undefined): Life | undefined {
    if (id === undefined) return undefined;
    const { up, paused } = this.node(id);
    return up && !paused ? this.#lives.get(id) : undefined;
  }

  /** The node that claims to lead, in the latest term. */
  leader(): string | undefined {
    let best: CoreStatus | undefined;
    for (const [id, { log }] of this.#lives) {
      if (!this.node(id).up) continue;
      const status = log.status();
      if (status.leader === id && status.term > (best?.term ?? 0)) best = status;
    }
    return best?.id;
  }

  #notice(core: ConsensusCore<M, S>, { persist, sendAfterPersist }: Effects<M>): void {
    const { id } = core;
    const { leader, term, commit } = core.status();
    if (leader === id && this.#led.get(id) !== term) {
      this.#led.set(id, term);
      this.#inherited.set(id, commit);
      this.moments.notify('leads', id);
    } else if (leader === id && commit > (this.#inherited.get(id) ?? Infinity)) {
      this.#inherited.delete(id);
      this.moments.notify('commits', id);
    } else if (persist?.state !== undefined && persist.entries.length === 0 && sendAfterPersist.length > 0) {
      this.moments.notify('promises', id);
    }
  }

  async #boot(process: SimProcess): Promise<void> {
    const { id, runtime, link, fileSystem } = process;
    this.#lives.delete(id);
    const { options, oracle } = this;
    const voters = options.founders.includes(id) ? options.founders : [];
    const witnesses = options.witnesses.filter((one) => voters.includes(one));
    const membership = { voters, learners: [], ...(witnesses.length > 0 && { witnesses }) };
    const transport = createTransport(link, { runtime });
    try {
      const log = await startNode({
        // Failures are what a simulation is for, but no disk of these runs loses what was synced.
        onError: (error) => {
          if (['LOST_LOG', 'FOREIGN_LOG'].includes(errorCode(error) ?? ''))
            this.simulation.fail('identity', `${id} refuses a whole log: ${describe(error)}`, error);
        },
        core: (recovered, seed) =>
          oracle.watch(options.protocol.create({ id, seed, membership, recovered }), recovered),
        codec: options.codec,
        transport,
        storage: createFileLog({
          directory: '/log',
          fileSystem,
          runtime,
          segmentBytes: options.segmentBytes,
          groupBytes: 2_048,
        }),
        stateMachine: options.witnesses.includes(id)
          ? (witnessMachine() as unknown as StateMachine<KvResult, KvQuery, KvAnswer>)
          : oracle.machine(id),
        tickMs: options.tickMs,
        snapshotEntries: options.snapshotEntries,
        keepEntries: options.keepEntries,
        snapshotChunkBytes: 256,
        snapshotChunkTimeoutMs: 300,
      });
      await transport.start();
      log.stopped.addEventListener('abort', () => {
        this.#gaveUp(process, log.stopped.reason);
      });
      if (log.stopped.aborted) {
        this.#gaveUp(process, log.stopped.reason);
        return;
      }
      const session = log.openSession({ timeoutMs: 3_000, ttlMs: 5_000 }).catch(() => undefined);
      this.#lives.set(id, { log, session });
    } catch (error) {
      this.#gaveUp(process, error);
    }
  }

  #gaveUp(process: SimProcess, error: unknown): void {
    const { id } = process;
    if (!isDiskError(error)) {
      this.simulation.fail('node', `${id} stopped: ${describe(error)}`, error);
      return;
    }
    process.exit();
    this.simulation.after(100, () => {
      const node = this.node(id);
      if (!node.up) node.start();
    });
  }
}

function isDiskError(error: unknown): boolean {
  for (let one = error; one instanceof Error; one = one.cause) if (one instanceof SimDiskError) return true;
  return false;
}

function describe(error: unknown): string {
  const parts: string[] = [];
  for (let one = error; one instanceof Error; one = one.cause) parts.push(one.stack ?? one.message);
  return parts.join('\ncaused by ');
}
