/**
 * The leases of keys. Each message in flight of a leased key blocks that key, with a `reason` that names the relay. As in
 * `verdicts.ts`, a lease is checked just before a write, and not in one step with it.
 */
import {
  type Fetched,
  KEY_LEASE_REASON,
  type KeyLeaseStore,
  orderKey,
  sortVerdicts,
} from '@quorate/outbox/internal';
import type { Document } from 'mongodb';
import { BLOCKS, EXISTS, inPartitionsOf, NOW } from './layout.js';
import type { LeaseDocument } from './lease-document.js';
import { addressOf } from './pages.js';
import type { Statements } from './statements.js';
import { writeVerdicts } from './verdicts.js';

interface Options {
  readonly owner: string;
  readonly leaseMs: number;
  readonly keepPublishedMs: number;
}

const WHAT = 'keeping the keys of running handlers';

/** Matches a message whose block is not the lease of its key. */
export const NOT_LEASED = { reason: { $not: new RegExp(`^${KEY_LEASE_REASON}`) } };

/** The leased keys of one relay. */
export function keyLeases<T extends object>(
  statements: Statements,
  leases: LeaseDocument,
  { owner, leaseMs, keepPublishedMs }: Options,
): KeyLeaseStore<T> {
  const reason = KEY_LEASE_REASON + owner;
  const extend = [
    { $set: { reason: { $literal: reason }, until: { $add: [NOW, Math.ceil(leaseMs)] } } },
    { $unset: 'limitId' },
  ];
  const queued = (messages: readonly Fetched<T>[]): Document => ({
    partition: inPartitionsOf(messages),
    _id: { $in: messages.map((fetched) => addressOf(fetched)._id) },
    rank: EXISTS,
  });
  const leased = (messages: readonly Fetched<T>[]): Document => ({ ...queued(messages), ...BLOCKS, reason });

  async function update(filter: Document, change: Document[], signal?: AbortSignal): Promise<void> {
    const { messages } = statements;
    await statements.run(WHAT, (o) => messages.updateMany(filter, change, { ...o, hint: '_id_' }), {
      signal,
    });
  }

  async function held(messages: readonly Fetched<T>[], signal?: AbortSignal): Promise<Set<string>> {
    const options = { hint: '_id_', projection: { topic: 1, key: 1 } };
    const found = await statements.run(
      WHAT,
      (o) => statements.messages.find(leased(messages), { ...o, ...options }).toArray(),
      { signal },
    );
    return new Set(found.map(orderKey));
  }

  return {
    async take(messages, fences, signal) {
      const table = await leases.read();
      const ours = messages.filter(({ partition }) => table.hasFence(partition, fences.get(partition)));
      const givesWay = [{ reason }, { limitId: EXISTS }, { $nor: [BLOCKS] }];
      await update({ ...queued(ours), $or: givesWay }, extend, signal);
      return held(ours, signal);
    },
    async renew(messages, signal) {
      await update(leased(messages), extend, signal);
      return held(messages, signal);
    },
    async settle(judged, history) {
      const written = judged.filter(({ verdict }) => verdict.do !== 'release');
      const [keys, name] = await Promise.all([
        held(written.map(({ fetched }) => fetched)),
        statements.history(),
      ]);
      const ours = history.check(name) ? written.filter(({ fetched }) => keys.has(orderKey(fetched))) : [];
      const { acked, failed } = sortVerdicts(ours);
      const count = await writeVerdicts(statements, acked, failed, keepPublishedMs > 0);
      return { fenced: written.length - count, refused: [] };
    },
    release: (messages) => update({ ...queued(messages), reason }, [{ $unset: ['until', 'reason'] }]),
  };
}
