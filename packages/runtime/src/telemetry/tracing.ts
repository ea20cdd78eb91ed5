/** The side of an operation that a span shows, by OpenTelemetry's names. */
export type SpanKind = 'internal' | 'client' | 'server' | 'producer' | 'consumer';

/** Trace context as it travels beside a message or request: the headers of W3C, such as `traceparent` and `baggage`. */
export type TraceHeaders = Readonly<Record<string, string>>;

/** An operation, as a span shows it. */
export interface SpanOptions {
  /** Few distinct values: `process order.placed`, never with an id. */
  readonly name: string;
  readonly kind: SpanKind;
  /** Details, by the names of OpenTelemetry's semantic conventions where these have one. */
  readonly attributes?: Readonly<Record<string, string | number | boolean>>;
  /** The trace headers of the messages or of the request that caused the operation. */
  readonly causes?: readonly TraceHeaders[];
  /**
   * 32 hexadecimal digits that all spans of one long-running affair share, whichever process they are in. For operations
   * whose `causes` name no trace.
   */
  readonly traceId?: string;
}

/** Records the operations of every Quorate package in the process. `@quorate/opentelemetry` has one. */
export interface Tracer {
  /** Runs `work` within a span, and ends the span when the returned value, or the promise of it, settles. */
  span<T>(options: SpanOptions, work: () => T): T;
  /** The context of the current span, to be sent along with a message. */
  headers(): TraceHeaders;
}

/** Shared by all copies of this package in the process, also of different versions. */
const registry = ((globalThis as Record<symbol, unknown>)[Symbol.for('@quorate/runtime#tracing')] ??= {}) as {
  tracer?: Tracer | undefined;
};

/** Makes `tracer` the one of this process, until the returned function is called or another one is set. */
export function setTracer(tracer: Tracer): () => void {
  registry.tracer = tracer;
  return () => {
    if (registry.tracer === tracer) registry.tracer = undefined;
  };
}

/** Runs `work` within a span if the process has a {@link Tracer}; costs nothing measurable without. */
export function withSpan<T>(options: () => SpanOptions, work: () => T): T {
  const { tracer } = registry;
  return tracer === undefined ? work() : tracer.span(options(), work);
}

/** The trace context to send along with a message; `undefined` without a {@link Tracer}. */
export function traceHeaders(): TraceHeaders | undefined {
  return registry.tracer?.headers();
}
