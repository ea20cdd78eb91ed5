/**
 * The relays of this process that want notifications. A publisher that was given only the user's transaction sends its hint through
 * the pool of such a relay. The database names the outbox to both, so a relay of another database is never chosen.
 */
import { processWide } from '@quorate/runtime/internal';
import type { Hints } from '@quorate/sql/internal';

/** A relay on a pool of PostgreSQL. */
export interface LocalRelay {
  /** The result of `outbox_identity()`. */
  readonly outbox: string;
  readonly channel: string;
  readonly hints: Hints;
}

/** Each entry is set and deleted by the object that is its key. */
export const localRelays = /* @__PURE__ */ processWide(
  'outbox#localRelays',
  () => new Map<object, LocalRelay>(),
);
