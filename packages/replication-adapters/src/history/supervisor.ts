/**
 * Runs the node of any mode, and watches its store.
 *
 * ```text
 * open the store ──▶ run a node ──the store is not what the node wrote──▶ stop the node
 *      ▲  └──it is a stranger's: refuse calls, and try again                   │
 *      └───────────────────────────────────────────────────────────────────────┘
 * ```
 *
 * So a change under a running node takes the same path as one between two processes, with more knowledge.
 */
import { asError, type Health, type Runtime } from '@quorate/runtime';
import {
  CLOSE_GRACE_MS,
  drainOption,
  type Loop,
  settleWithin,
  startLoop,
  type Turn,
  worstHealth,
} from '@quorate/runtime/internal';
import { namespace, type Transport } from '@quorate/transport';
import type { GroupSource, MergedCopies, OwnCopy } from './group-source.js';
import type { CallOptions, CloseOptions } from '../contract.js';
import { ReplicationError } from '../errors.js';
import type { FailureReporter } from '../support/failures.js';
import { firstRoster, targetOf, viewOf } from '../core/roster.js';
import { type ChangingNode, MemberChanges } from '../members/changes.js';
import { channelPrefix } from '../members/remote.js';
import type { ChangeMembersOptions, MemberChange, MemberStatus } from '../members/contract.js';
import type { MemberRules } from '../members/proposal.js';
import { notAMember } from '../members/request.js';
import { ReplicaLog } from '../log/replica-log.js';
import type { ReplicaStore } from '../store.js';
import { onlyStoreLost } from '../log/store-errors.js';
import { PeerTrust } from './peer-trust.js';
import { type NodeCondition, ServiceHealth, withoutCopy } from './service-health.js';
import type { Writer } from './writer.js';
import { type Peers, peersOf } from './peers.js';

/** The resources of a node while its store stays open. */
export interface OpenStore {
  readonly log: ReplicaLog;
  readonly transport: Peers;
  readonly membership: PeerTrust;
}

/** The node of one mode. */
export interface SupervisedNode extends NodeCondition, ChangingNode {
  readonly writer?: Writer;
  /** Gets every write that the group has acknowledged, for a backup. */
  groupData(options: CallOptions): Promise<OwnCopy | MergedCopies>;
  /** Hands over what only this node has, before it is closed. */
  drain?(drainMs: number | undefined): Promise<void>;
  /** Ends its calls with `reason`. Resolves when its background work has ended. */
  stop(reason: ReplicationError): Promise<void>;
}

/** The parts of a {@link Supervisor}. */
export interface SupervisorParts<N> {
  readonly name: string;
  /** Modes that keep the same data have the same layout, so a group can change between them. */
  readonly layout: 'primary' | 'quorum' | 'causal';
  readonly store: ReplicaStore;
  readonly storeTimeoutMs: number;
  readonly transport: Transport;
  readonly members: readonly string[];
  readonly rules: MemberRules;
  readonly report: FailureReporter;
  readonly start: (open: OpenStore) => N | Promise<N>;
}

interface Running<N> extends OpenStore {
  readonly node: N;
  readonly channels: Transport;
  readonly changes: MemberChanges;
}

/** How often the store is checked and the members are greeted, in milliseconds. */
const CHECK_MS = 1_000;

/** Keeps a node running on a store whose history may change. */
export class Supervisor<N extends SupervisedNode> {
  readonly #runtime: Runtime;
  readonly #loop: Loop;
  readonly service: ServiceHealth;
  /** Set while no node runs. */
  #refusal: ReplicationError | undefined;
  #isProven = false;
  #closed: Promise<void> | undefined;

  private constructor(
    private readonly parts: SupervisorParts<N>,
    private running: Running<N>,
  ) {
    this.#runtime = parts.transport.runtime;
    this.service = new ServiceHealth(this.#runtime, parts.report);
    this.#loop = startLoop({
      runtime: this.#runtime,
      what: 'checking the store',
      turn: (turn) => this.#check(turn),
      // Each call to the store has its own deadline, and opening reads all of it.
      turnTimeoutMs: 3_600_000,
      report: parts.report,
      keepAlive: false,
    });
    this.#watch();
  }

  /** Opens the store and starts a node. Rejects if the store cannot be used. */
  static async start<N extends SupervisedNode>(parts: SupervisorParts<N>): Promise<Supervisor<N>> {
    await parts.transport.start();
    return new Supervisor(parts, await run(parts, undefined));
  }

  /** The node for a call. Throws while none runs. */
  get node(): N {
    if (this.#refusal !== undefined) throw this.#refusal;
    return this.running.node;
  }

  get runtime(): Runtime {
    return this.#runtime;
  }

  /** The node that ran last. */
  get lastNode(): N {
    return this.running.node;
  }

  status(): MemberStatus {
    return this.running.changes.status(this.#refusal === undefined);
  }

  async changeMembers(change: MemberChange, options?: ChangeMembersOptions): Promise<readonly string[]> {
    if (this.#refusal !== undefined) throw this.#refusal;
    return this.running.changes.change(change, options);
  }

  async groupSource(options: CallOptions): Promise<GroupSource> {
    return { ...(await this.node.groupData(options)), store: this.parts.store };
  }

  health(): Health {
    this.#observe();
    return worstHealth(this.service.health(), this.#loop.health());
  }

  async close({ drainMs }: CloseOptions = {}): Promise<void> {
    if (drainMs !== undefined) drainOption(drainMs);
    await (this.#closed ??= this.#close(drainMs));
  }

  async #close(drainMs: number | undefined): Promise<void> {
    if (this.#refusal === undefined) await this.running.node.drain?.(drainMs);
    this.#refusal = new ReplicationError('CLOSED', 'this replica is closed');
    this.service.close(this.#refusal);
    await Promise.all([this.#loop.stop(0), stop(this.running, this.#refusal)]);
  }

  async #check({ stopping }: Turn): Promise<number> {
    if (this.running.log.changed.aborted) await this.#reopen(stopping);
    const { log, membership } = this.running;
    if (stopping.aborted) return CHECK_MS;
    membership.greetAll();
    try {
      await membership.settle(stopping);
      await log.check();
    } catch (error) {
      if (!log.changed.aborted) throw error;
      return 0;
    }
    this.#observe();
    return CHECK_MS;
  }

  #observe(): void {
    const { membership, node } = this.running;
    const refusal = this.#refusal ?? membership.refusal;
    if (refusal !== undefined) {
      this.service.refuses(refusal);
      return;
    }
    const { active, others } = membership.roster;
    const { transport } = this.parts;
    const up = new Set(transport.peers().flatMap((peer) => (peer.up ? [peer.id] : [])));
    const away = others.filter((id) => active.includes(id) && !(up.has(id) && membership.trusts(id)));
    const outside = active.includes(transport.self) ? undefined : notAMember(transport.self, active);
    this.service.observe(node, away, outside ?? waitingFor(membership.awaited));
  }

  /** Stops the node as soon as any read or write finds the store changed. */
  #watch(): void {
    const { running } = this;
    const { changed } = running.log;
    const halt = (): void => {
      if (this.#refusal !== undefined) return;
      this.#refusal = changed.reason as ReplicationError;
      this.parts.report(this.#refusal);
      void stop(running, this.#refusal);
      this.#loop.wake();
    };
    if (changed.aborted) halt();
    else changed.addEventListener('abort', halt);
  }

  async #reopen(stopping: AbortSignal): Promise<void> {
    const before = this.running;
    await stop(before, before.log.changed.reason as ReplicationError);
    // Nothing is taken over from a store that may have been a stranger's itself, or that was refused.
    this.#isProven = (this.#isProven || before.membership.isProven) && !before.membership.isOutdated;
    let running: Running<N>;
    try {
      running = await run(this.parts, this.#isProven ? before.log : undefined);
    } catch (error) {
      if (error instanceof ReplicationError && !stopping.aborted) this.#refusal = error;
      throw asError(error);
    }
    if (stopping.aborted) return stop(running, new ReplicationError('CLOSED', 'this replica is closed'));
    this.running = running;
    this.#refusal = undefined;
    this.#watch();
  }
}

/** Opens the store, which `before` had open until it changed, and starts a node on it. */
async function run<N extends SupervisedNode>(
  parts: SupervisorParts<N>,
  before: ReplicaLog | undefined,
): Promise<Running<N>> {
  const { name, layout, members, rules, report, store, storeTimeoutMs: timeoutMs } = parts;
  const { runtime, self } = parts.transport;
  const log = await ReplicaLog.open(store, `${layout}/${name}`, { runtime, timeoutMs });
  if (before !== undefined) {
    const { others } = viewOf(before.lineage.roster ?? firstRoster(members), self);
    if (others.length === 0 && log.lacksWritesOf(before)) throw onlyStoreLost();
    await log.succeed(before);
  }
  if (log.lineage.roster !== undefined) rules.check(targetOf(log.lineage.roster));
  const channels = namespace(parts.transport, channelPrefix(name));
  const hasOneLog = layout === 'primary';
  const membership = new PeerTrust({ transport: channels, log, members, report, hasOneLog });
  const open = { log, membership, transport: peersOf(channels, membership) };
  let node: N | undefined;
  try {
    node = await parts.start(open);
    await membership.start(node.writer);
    return {
      ...open,
      node,
      channels,
      changes: new MemberChanges({ ...open, node, channels, rules, report }),
    };
  } catch (error) {
    await node?.stop(new ReplicationError('CLOSED', 'this replica could not start', { cause: error }));
    await channels.close({ drainMs: 0 });
    throw error;
  }
}

/** Ends a node within a second, whatever its store does. */
async function stop(
  { node, log, channels, changes }: Running<SupervisedNode>,
  reason: ReplicationError,
): Promise<void> {
  const ended = Promise.all([node.stop(reason), changes.stop(reason), channels.close({ drainMs: 0 })]);
  await settleWithin(
    channels.runtime,
    CLOSE_GRACE_MS,
    ended.then(() => log.idle()),
  );
  log.close(reason);
}

function waitingFor(members: readonly string[]): ReplicationError | undefined {
  if (members.length === 0) return undefined;
  const message = `a restored group needs all members once before it copies anything, and waits for ${members.join(', ')}`;
  return withoutCopy(new ReplicationError('NOT_CAUGHT_UP', message));
}
