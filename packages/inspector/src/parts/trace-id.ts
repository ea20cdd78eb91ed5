const TRACEPARENT = /^[\da-f]{2}-([\da-f]{32})-/;

/** The id of the trace in W3C's header `traceparent`. A row that was written by SQL may have anything for its headers. */
export function traceIdOf(headers: unknown): string | undefined {
  const header = (headers as { readonly traceparent?: unknown } | null | undefined)?.traceparent;
  return typeof header === 'string' ? TRACEPARENT.exec(header)?.[1] : undefined;
}
