/** The notifications on PostgreSQL with which publishers wake relays. */

export const CHANNEL = 'quorate_outbox';

export const Hint = {
  /** Sent after a commit. */
  committed: 'committed',
  /** Sent beside a transaction that somebody else commits, at any time from now on. */
  soon: 'soon',
  /** A relay tells the others that publishers no longer notify. */
  off: 'off',
} as const;
