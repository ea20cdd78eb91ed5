export type { InputName } from './core/records.js';
export { type FlightRecorder, type FlightRecorderOptions, openFlightRecorder } from './recorder.js';
export { replay, type ReplayStep } from './replay.js';
