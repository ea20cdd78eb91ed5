import { asError, type ErrorReporter } from '@quorate/runtime';
import { describeValue } from '@quorate/runtime/internal';
import type { NodeId } from '@quorate/transport';
import type { CoreStatus } from '../contract.js';
import { otherQuorumsThan } from '../errors.js';
import { nodeEvents } from '../events.js';

/** A failure that the node retries or can live with. */
export interface Trouble {
  /**
   * - `take-snapshot`: the state could not be written; the log grows until it can
   * - `send-snapshot`: `peer` is far behind, and the snapshot did not reach it
   * - `lost-log`: this node's storage was emptied or set back, or it was to found a cluster that exists; it does not vote
   *   until it is refilled, and the error says how to go on
   * - `lost-peer`: this node leads, and `peer` has lost its log and is not refilled yet
   * - `foreign-log`: `peer` and this node have the logs of different clusters, and ignore each other
   * - `clock`: this node's wall clock disagrees with those of a majority, whose time it uses instead
   * - `quorums`: `peer` was started with other quorum sizes or weights; restart the wrong one with those of the others
   */
  readonly kind:
    'take-snapshot' | 'send-snapshot' | 'lost-log' | 'lost-peer' | 'foreign-log' | 'clock' | 'quorums';
  readonly peer?: NodeId;
  readonly error: Error;
  /** The number of failures in a row. */
  readonly failures: number;
}

const FAILED: Readonly<Record<Trouble['kind'], string>> = {
  'take-snapshot': 'could not write a snapshot; its log grows until it can',
  'send-snapshot': 'could not send its snapshot to a peer that is far behind, and tries again',
  'lost-log': 'lacks entries of its cluster, and does not vote',
  'lost-peer': 'leads a member that has lost its log',
  'foreign-log': 'has met a peer whose log is of another cluster than its own',
  clock: 'has a wall clock that disagrees with most others, and uses their time',
  quorums: 'was started with other quorum sizes or weights than a peer',
};

/** The current troubles of a node, so that repeated failures are visible. Each is also an event, and is reported. */
export class Troubles {
  readonly #open = new Map<string, Trouble>();

  constructor(
    private readonly node: NodeId,
    private readonly reportError: ErrorReporter,
  ) {}

  get all(): readonly Trouble[] {
    return [...this.#open.values()];
  }

  report(kind: Trouble['kind'], thrown: unknown, peer?: NodeId): void {
    const key = `${kind} ${peer ?? ''}`;
    const failures = (this.#open.get(key)?.failures ?? 0) + 1;
    const trouble = { kind, error: asError(thrown), failures, ...(peer !== undefined && { peer }) };
    this.#open.set(key, trouble);
    if (nodeEvents.trouble.active) nodeEvents.trouble.publish({ node: this.node, ...trouble });
    this.reportError(thrown, `node ${describeValue(this.node)} ${FAILED[kind]}`);
  }

  /** Reports a trouble that lasts, unless it is listed already. */
  lasts(kind: Trouble['kind'], error: () => Error, peer?: NodeId): void {
    if (!this.#open.has(`${kind} ${peer ?? ''}`)) this.report(kind, error(), peer);
  }

  /** Reports, once, that the core has found other quorums. */
  inspect({ otherQuorums }: CoreStatus): void {
    if (otherQuorums !== undefined && !this.all.some(({ kind }) => kind === 'quorums')) {
      this.report('quorums', otherQuorumsThan(this.node, otherQuorums), otherQuorums);
    }
  }

  over(kind: Trouble['kind'], peer?: NodeId): void {
    this.#open.delete(`${kind} ${peer ?? ''}`);
  }
}
