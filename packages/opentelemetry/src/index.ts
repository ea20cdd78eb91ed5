export { QuorateInstrumentation, type QuorateInstrumentationConfig } from './instrumentation.js';
export type { ObservedBroker, OutboxReading } from './metrics.js';
