/**
 * The marks that make a topic removable. They are entries in the list of paused topics, which every heartbeat reads anyway.
 * Each begins with a control character, so no topic can have its name.
 */
import { hash } from 'node:crypto';

/** The first character of every mark. */
export const MARK_PREFIX = '\u001f';

/** Whether an entry of that list is a mark. */
export function isMark(entry: string): boolean {
  return entry.startsWith(MARK_PREFIX);
}

/** The mark that asks all relays to record the starts of a topic. */
export function requestMark(topic: string): string {
  return MARK_PREFIX + hash('sha256', topic).slice(0, 32);
}

/** The requests among the entries. */
export function requestsIn(entries: readonly string[]): string[] {
  return entries.filter((entry) => isMark(entry) && !entry.includes(' '));
}

/** The mark by which a relay confirms a request. */
export function relayMark(request: string, owner: string): string {
  return `${request} ${owner}`;
}

/** The mark which says that all relays have confirmed a request. The name of a relay has a random end, so it is never `all`. */
export function readyMark(request: string): string {
  return relayMark(request, 'all');
}
