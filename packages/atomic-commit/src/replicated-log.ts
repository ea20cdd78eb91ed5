import type { Decision, DecisionLog, Outcome } from '@quorate/atomic-commit';
import type { KvClient } from '@quorate/replicated-log/kv';
import { integerOption, optionNames } from '@quorate/runtime';
import { decodeDecision, type DecisionRecord, encodeDecision } from './core/decision-format.js';

/** Options of {@link replicatedDecisions}. */
export interface ReplicatedDecisionsOptions {
  /**
   * How long a completed decision can still be asked for, in milliseconds. A process that was frozen for longer between
   * its votes and its decision could decide again.
   * @defaultValue 60_000
   */
  readonly keepMs?: number;
}

/**
 * Decisions in a replicated key-value store (Raft, Paxos or Zab), below the keys `decision/`. The coordinator then survives
 * the loss of its machine: any process with a node, or with a client of one, finishes the transactions of the others. This
 * is Paxos Commit in effect, with the votes kept by the participants (J. Gray, L. Lamport, "Consensus on Transaction
 * Commit", 2006).
 *
 * A decision needs a majority of the nodes.
 */
export function replicatedDecisions(kv: KvClient, options: ReplicatedDecisionsOptions = {}): DecisionLog {
  optionNames('options', options, { keepMs: true });
  return new ReplicatedDecisions(kv, integerOption('keepMs', options.keepMs ?? 60_000, { min: 1000 }));
}

const PREFIX = 'decision/';
const PAGE = 1_000;

/** Keeps one key for each transaction. Keys that expire are those of completed ones. */
class ReplicatedDecisions implements DecisionLog {
  readonly exclusive = false;

  constructor(
    private readonly kv: KvClient,
    private readonly keepMs: number,
  ) {}

  async decide({ id, receipts }: Decision, outcome: Outcome): Promise<Outcome> {
    const value = encodeDecision({ kind: outcome, id, receipts });
    const life = outcome === 'abort' ? { ttlMs: this.keepMs } : {};
    for (;;) {
      const { applied } = await this.kv.put(PREFIX + id, value, { ifVersion: 0, ...life });
      const stored = applied ? outcome : await this.find(id);
      // None if the stored one has expired since.
      if (stored !== undefined) return stored;
    }
  }

  async find(id: string): Promise<Outcome | undefined> {
    const item = await this.kv.get(PREFIX + id);
    return item === undefined ? undefined : outcomeOf(decodeDecision(item.value));
  }

  async unfinished(prefix: string): Promise<readonly Decision[]> {
    const open: Decision[] = [];
    for (let after: string | undefined; ;) {
      const page = await this.kv.list(
        PREFIX + prefix,
        after === undefined ? { limit: PAGE } : { limit: PAGE, after },
      );
      for (const [key, { value, expiresAtMs }] of page) {
        after = key;
        if (expiresAtMs !== undefined) continue;
        const record = decodeDecision(value);
        if (record.kind === 'commit') open.push({ id: record.id, receipts: record.receipts });
      }
      if (page.length < PAGE) return open;
    }
  }

  async openEpoch(epoch: Decision): Promise<void> {
    await this.decide(epoch, 'commit');
  }

  async hasEpoch(epoch: string): Promise<boolean> {
    return (await this.find(epoch)) !== undefined;
  }

  async complete(ids: readonly string[]): Promise<void> {
    await Promise.all(
      ids.map((id) =>
        this.kv.put(PREFIX + id, encodeDecision({ kind: 'commit', id, receipts: {} }), {
          ttlMs: this.keepMs,
        }),
      ),
    );
  }
}

function outcomeOf({ kind }: DecisionRecord): Outcome {
  return kind === 'commit' ? 'commit' : 'abort';
}
