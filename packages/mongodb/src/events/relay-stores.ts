/** All that a relay reads and writes on MongoDB. */
import {
  type Claims,
  type EventStores,
  type Fetched,
  hasEnded,
  processIdentity,
  type RelayStores,
  type SharedText,
  sortVerdicts,
} from '@quorate/outbox/internal';
import type { Handle } from '../handle.js';
import { LIMIT_SET, limitStore } from '../limits.js';
import { changeFeed } from './change-feed.js';
import { deliverDue, nextDueMs } from './due-messages.js';
import {
  BY,
  endOfTopic,
  inPartitionsOf,
  lineOf,
  type MessageDocument,
  OUTBOX_SET,
  OUTBOX_STATE,
  RANKS,
} from './layout.js';
import { keyLeases } from './key-leases.js';
import { LeaseDocument } from './lease-document.js';
import { Pages } from './pages.js';
import { removalStore } from './removal.js';
import { Statements } from './statements.js';
import { writeVerdicts } from './verdicts.js';
import { VersionedDocument } from './versioned.js';
import { dedupeNotes, parkedKeys } from './waiting-messages.js';

type Options = Parameters<EventStores['relay']>[0];

const PRUNED_AT_ONCE = 1_000;

/** The stores of one relay. */
export function relayStores<T extends object>(handle: Handle, options: Options): RelayStores<T> {
  const statements = new Statements(handle, options);
  const leases = new LeaseDocument(statements);
  const pages = new Pages(statements);
  return {
    messages: messageStore(statements, leases, pages, options),
    claims: claimStore(leases, options),
    keyLeases: keyLeases(statements, leases, options),
    parkedKeys: parkedKeys(statements),
    dedupe: dedupeNotes(statements, pages.signs),
    limits: limitStore(handle, options),
    crashNotes: crashNotes(statements),
    pausedTopics: leases,
    removals: removalStore(statements),
    changes: changeFeed(statements),
    async findTopics(topics, partitions) {
      await statements.catchUp();
      const places: { topic: string; partition: number }[] = [];
      for (const topic of topics) {
        const line = { $gt: lineOf(topic, ''), $lt: endOfTopic(topic) };
        const filter = { partition: { $in: partitions }, rank: { $in: RANKS }, line };
        const options = { hint: BY.key, projection: { _id: 1 } };
        const found = await statements.run('looking for topics', (o) =>
          statements.messages.findOne(filter, { ...o, ...options }),
        );
        // A page reads all partitions at once, so it would not help to know which of them have the topic.
        if (found !== null) places.push(...partitions.map((partition) => ({ topic, partition })));
      }
      return places;
    },
    nextDueMs: async (topics) => nextDueMs(statements, topics, await leases.list()),
    prunePublished: () => prunePublished(statements, options.keepPublishedMs),
    readHistory: () => statements.history(),
  };
}

function messageStore<T extends object>(
  statements: Statements,
  leases: LeaseDocument,
  pages: Pages,
  { owner, leaseMs, topics, keepPublishedMs, timeoutMs, signal: abandon }: Options,
): RelayStores<T>['messages'] {
  return {
    signs: pages.signs,
    async check() {
      const { handle } = statements;
      for (const set of [OUTBOX_SET, LIMIT_SET])
        await handle.setUp(set, { timeoutMs, signal: abandon, migrate: handle.mayMigrate(set) });
    },
    async buryRelays() {
      if ((await leases.read()).bury(hasEnded)) await leases.change((table) => table.bury(hasEnded));
    },
    async heartbeat(held, signal) {
      const history = await statements.history(signal);
      const self = { owner, topics: topics(), process: processIdentity() ?? null };
      return { ...(await leases.change((table) => table.heartbeat(self, held, leaseMs), signal)), history };
    },
    acquire: (count, held, signal) =>
      leases.change((table) => table.acquire(owner, count, held, leaseMs), signal),
    release: (held) =>
      leases.change((table) => {
        table.release(owner, held);
      }),
    leave: () =>
      leases.change((table) => {
        table.leave(owner);
      }),
    fetch: (request, held) => pages.fetch<T>(request, held),
    async settle(judged, history, holder = owner) {
      const { acked, failed } = sortVerdicts(judged);
      const count = acked.length + failed.length;
      if (count === 0) return { fenced: 0, refused: [] };
      const [table, name] = await Promise.all([leases.read(), statements.history()]);
      if (!history.check(name)) return { fenced: count, refused: [] };
      const isOurs = ({ partition, fence }: Fetched<T>): boolean => table.holds(holder, partition, fence);
      const ourFailures = failed.filter(({ fetched }) => isOurs(fetched));
      const written = await writeVerdicts(statements, acked.filter(isOurs), ourFailures, keepPublishedMs > 0);
      return { fenced: count - written, refused: [] };
    },
    deliverDue: (partitions) => deliverDue(statements, partitions),
  };
}

function claimStore(leases: LeaseDocument, { owner, leaseMs }: Options): Claims {
  let serials = 0;
  return {
    take(wanted, signal) {
      const serial = ++serials;
      return leases.change((table) => table.takeClaims(owner, serial, wanted, leaseMs), signal);
    },
    renew: (claims, signal) => leases.change((table) => table.renewClaims(owner, claims, leaseMs), signal),
    fences: async (claims) => (await leases.read()).fences(owner, claims),
    release: (claims) =>
      leases.change((table) => {
        table.releaseClaims(owner, claims);
      }),
  };
}

function crashNotes(statements: Statements): SharedText {
  const document = new VersionedDocument(statements, OUTBOX_STATE, 'crashes');
  return {
    read: async () => (await document.read()).state ?? '',
    swap: (expected, next) =>
      document.change(({ state = '' }) =>
        state === expected ? { result: true, set: { state: next } } : { result: false },
      ),
  };
}

async function prunePublished(statements: Statements, keepMs: number): Promise<boolean> {
  const { handle, messages, timeoutMs, signal } = statements;
  const what = 'deleting old published messages';
  const publishedAt = { $lt: (await handle.serverTime({ timeoutMs, signal })) - keepMs };
  const old = await statements.aggregate<MessageDocument>(what, BY.publishedAt, [
    { $match: { publishedAt } },
    { $limit: PRUNED_AT_ONCE },
    { $project: { partition: 1 } },
  ]);
  const filter = { partition: inPartitionsOf(old), _id: { $in: old.map(({ _id }) => _id) } };
  if (old.length > 0) await statements.run(what, (o) => messages.deleteMany(filter, { ...o, hint: '_id_' }));
  return old.length === PRUNED_AT_ONCE;
}
