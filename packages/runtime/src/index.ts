export {
  abortable,
  type Deadline,
  deadline,
  type LinkedSignal,
  linkSignals,
  onAbort,
  sleep,
} from './abort.js';
export { Alarm } from './alarm.js';
export {
  type Backoff,
  backoff,
  backoffDelayMs,
  type BackoffOptions,
  backoffOptions,
  retry,
  type RetryOptions,
} from './backoff.js';
export { coalesce, type CoalesceOptions } from './coalesce.js';
export { DeadlineEntry, Deadlines } from './deadlines.js';
export { type Deferred, deferred } from './deferred.js';
export {
  type ErrorLogger,
  type ErrorReporter,
  errorReporter,
  type ErrorReportOptions,
} from './error-reporter.js';
export {
  DeadlineError,
  describeValue,
  InvalidOptionError,
  QuorateError,
  type QuorateErrorOptions,
} from './errors.js';
export { type EventChannel, eventChannel, subscribeToAllEvents } from './events.js';
export type { Health, HealthSource, HealthStatus } from './health.js';
export { type HealthHandler, healthHandler, type HealthHandlerOptions } from './health-handler.js';
export { type ClockDrift, DEFAULT_CLOCK_DRIFT, validUntilMs } from './lease.js';
export {
  booleanOption,
  choiceOption,
  drainOption,
  functionOption,
  identifierOption,
  integerOption,
  isIdentifier,
  MAX_IDENTIFIER_BYTES,
  type NumberBounds,
  numberOption,
  optionNames,
} from './options.js';
export { type Place, Places, type PlacesOptions } from './places.js';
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
