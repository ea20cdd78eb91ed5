import type { QuorateErrorOptions } from '@quorate/runtime';
import { emptiedTableMessage } from '@quorate/sql/internal';
import { OutboxNotMigratedError } from '../errors.js';

/** The error for a table of the outbox that has lost the rows which its migration inserted. */
export function emptiedTableError(
  table: 'outbox_settings' | 'outbox_partition' | 'outbox_crash_notes',
  options?: QuorateErrorOptions,
): OutboxNotMigratedError {
  return new OutboxNotMigratedError(emptiedTableMessage(table), options, true);
}
