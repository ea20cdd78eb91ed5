import {
  createOutbox,
  type DeadMessage,
  discardDead,
  findMessages,
  type FoundMessage,
  listDead,
  redrive,
} from '@quorate/outbox-and-event-sync';
import { type Panel, pageFromStart, type PanelRow } from '@quorate/inspector';
import { InvalidOptionError } from '@quorate/runtime';
import { mapInTurns } from './turns.js';

/** The most that `findMessages` and `listDead` return. */
const MAX_FOUND = 10_000;

/**
 * A panel of the outbox in `db`: how far relays are behind, and the messages that were given up, with their errors. The search
 * finds messages by a part of their payload, those that still wait as well. `retry` (right `outbox.retry`) puts a dead message
 * back to its place; `skip` (right `outbox.skip`, the button "delete") deletes it for good, so that its key goes on without it.
 */
export function outboxPanel(db: Parameters<typeof listDead>[0]): Panel {
  const outbox = createOutbox();
  return {
    name: 'Outbox',
    columns: ['id', 'state', 'topic', 'key', 'attempts', 'reason', 'published'],
    empty:
      'No dead letters. Messages that are pending are not listed: search for a part of their payload to find them.',
    charts: ['pending', 'oldest, s'],
    read: async ({ after, limit: wanted }) => {
      // One more is read, to learn whether there is a next page.
      const limit = Math.min(wanted, MAX_FOUND - 1);
      const { relays, oldestMs, ...counts } = await outbox.status(db);
      const place = after === undefined ? {} : { after: JSON.parse(after) as DeadMessage };
      const found = await listDead(db, { ...place, limit: limit + 1 });
      const rows = found.slice(0, limit);
      const last = rows.at(-1);
      return {
        rows: await mapInTurns(rows, (message) => rowOf({ ...message, state: 'dead' })),
        next:
          found.length > limit && last !== undefined
            ? JSON.stringify({ partition: last.partition, seq: last.seq, id: last.id })
            : undefined,
        summary: {
          pending: counts.pending,
          'oldest, s': Math.round(oldestMs / 1000),
          scheduled: counts.scheduled,
          'blocked keys': counts.blockedKeys,
          dead: counts.dead,
          relays: relays.length,
        },
      };
    },
    find: async (content, request) => {
      const read = (limit: number): Promise<FoundMessage[]> => findMessages(db, { content, limit });
      const { items, next } = await pageFromStart(request, read, MAX_FOUND);
      return { rows: await mapInTurns(items, rowOf), next };
    },
    actions: {
      retry: { right: 'outbox.retry', run: async (id) => refuseNone(id, await redrive(db, [id])) },
      skip: {
        right: 'outbox.skip',
        title: 'delete',
        warning: 'A deleted message is never delivered, and its key goes on without it.',
        run: async (id) => refuseNone(id, await discardDead(db, [id])),
      },
    },
  };
}

function refuseNone(id: string, changed: number): void {
  if (changed === 0) throw new InvalidOptionError('id', id, 'a dead message');
}

function rowOf(message: Omit<FoundMessage, 'reason'> & { readonly reason: string | undefined }): PanelRow {
  const { id, state, topic, key, attempts, reason, createdAt, payload, headers } = message;
  return {
    id,
    cells: { id, state, topic, key, attempts, reason, published: new Date(createdAt) },
    detail: [
      ...(reason === undefined ? [] : [reason, '']),
      JSON.stringify(payload, null, 2),
      '',
      JSON.stringify(headers, null, 2),
    ].join('\n'),
    alert: state === 'dead' || state === 'blocked',
  };
}
