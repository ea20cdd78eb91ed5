import type { Runtime } from '@quorate/runtime';

/** Options of `createTransport`. */
export interface TransportOptions {
  /**
   * Clock, timers and randomness.
   * @defaultValue systemRuntime
   */
  readonly runtime?: Runtime;
  /**
   * How many requests of one peer may be handled at a time. Further ones are refused with `OVERLOADED` (definite)
   * before their handler runs.
   * @defaultValue 1024
   */
  readonly maxConcurrentRequestsPerPeer?: number;
  /**
   * How many bytes of answers may wait for a peer that reads too slowly, besides those in the link's queue. An answer
   * beyond that is dropped, and its caller gets `HANDLER_ERROR`. No further handler starts while an answer waits, so
   * this only happens if many run at once.
   * @defaultValue 67_108_864
   */
  readonly maxWaitingAnswerBytes?: number;
  /**
   * Returns the trace context to send with each message and request, in the form of the W3C header `traceparent`:
   * printable ASCII of at most 255 characters. Called once per message; `undefined` sends none.
   * @defaultValue the context of the current span, where the process has a `Tracer`
   */
  readonly traceparent?: () => string | undefined;
}
