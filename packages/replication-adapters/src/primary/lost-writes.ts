import { detached } from '@quorate/runtime/internal';
import type { LostWrite } from '../contract.js';
import { expiryOf, isExpiry } from '../core/position.js';
import { expiring } from '../data/source.js';
import { replicationEvents } from '../events.js';
import type { Entry } from '../store.js';
import { type NodeParts, tokenOf } from './state.js';

/** Passes the entries that a fail-over takes back to `onLostWrites`. */
export async function reportLostWrites<T>(parts: NodeParts<T>, takenBack: readonly Entry[]): Promise<void> {
  // The next primary expires these keys again.
  const entries = takenBack.filter((entry) => !isExpiry(entry));
  if (entries.length === 0) return;
  const { group, codec, onLostWrites } = parts;
  const writes = entries.map((entry): LostWrite<T> => ({
    key: entry.key,
    value: entry.value === undefined ? undefined : codec.decode(entry.value),
    version: tokenOf(parts, entry),
    atMs: entry.atMs,
    ...expiring(expiryOf(entry)),
  }));
  await detached(() => onLostWrites?.(writes));
  replicationEvents.lostWrites.publish({ group: group.name, node: group.self, count: writes.length });
}
