/** The header by which a link to a broker tells its kinds of rows apart. */
export const ROUTE_HEADER = 'quorate-route';

/** Whether a message came from a broker. Its handler then runs behind an inbox, which drops duplicates. */
export function isReceived({ headers }: { readonly headers: Readonly<Record<string, unknown>> }): boolean {
  return String({ ...headers }[ROUTE_HEADER]).startsWith('received');
}

/** Whether the handler of a topic is the one by which a link sends events to its broker. */
export function isOutgoing(topic: string): boolean {
  return topic.endsWith('@broker');
}
