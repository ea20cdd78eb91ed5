export {
  abortable,
  type Deadline,
  deadline,
  type LinkedSignal,
  linkSignals,
  onAbort,
  sleep,
} from './abort.js';
export { type Backoff, backoff, type BackoffOptions, retry, type RetryOptions } from './backoff.js';
export { type Deferred, deferred } from './deferred.js';
export {
  type ErrorLogger,
  type ErrorReporter,
  errorReporter,
  type ErrorReportOptions,
} from './error-reporter.js';
export { DeadlineError, InvalidOptionError, QuorateError, type QuorateErrorOptions } from './errors.js';
export { type EventChannel, eventChannel, subscribeToAllEvents } from './events.js';
export type { Health, HealthSource, HealthStatus } from './health.js';
export { type HealthHandler, healthHandler, type HealthHandlerOptions } from './health-handler.js';
export { type ClockDrift, validUntilMs } from './lease.js';
export {
  booleanOption,
  choiceOption,
  functionOption,
  identifierOption,
  integerOption,
  type NumberBounds,
  numberOption,
  optionNames,
} from './options.js';
export { randomId, SeededRandom, seededRandom } from './random.js';
export type { Runtime, Timer, TimerOptions } from './runtime.js';
export { systemRuntime } from './system.js';
export { asError, describeError, errorCode } from './thrown-values.js';
export {
  setTracer,
  type SpanKind,
  type SpanOptions,
  traceHeaders,
  type TraceHeaders,
  type Tracer,
  withSpan,
} from './tracing.js';
export * from './deprecated.js';
