/** Deletes the dead letter that a person has chosen. Its id may also be that of another topic's or another service's event. */
import { InvalidOptionError } from '@quorate/runtime';
import type { Dialect, SqlConnection } from '@quorate/sql';
import type { EventDatabase } from '../database/event-database.js';
import { discardDead } from './dead-letters.js';
import { findMessages } from './find-messages.js';

/** Like `discardDead`, but refuses an id that different dead letters share. */
export async function discardOne(db: SqlConnection<Dialect> | EventDatabase, id: string): Promise<number> {
  const dead = await findMessages(db, { id, state: 'dead' });
  const events = new Set(dead.map(({ topic, key, payload }) => JSON.stringify([topic, key, payload])));
  if (events.size > 1)
    throw new InvalidOptionError(
      'id',
      id,
      `that of one dead message, but ${events.size} different ones have it; first retry those that you need, ` +
        'or delete them all with `quorate outbox skip --all`',
    );
  return discardDead(db, [id]);
}
