import type { AnyDefinition } from '../definition/definition.js';
import { isFunctionSaga } from '../function/define.js';
import { functionDriver } from './first-attempt.js';
import { Journal } from './journal.js';
import type { Run } from './run.js';
import type { RunDriver } from './run-host.js';
import { SagaRun } from './saga-run.js';
import { TccRun } from './tcc-run.js';

/** The driver for each kind of definition. */
export function driverOf(definition: AnyDefinition, run: Run): RunDriver {
  if (!('steps' in definition)) return new TccRun(run, definition);
  return new Journal(run, definition, (...loaded) =>
    isFunctionSaga(definition) ? functionDriver(definition, ...loaded) : new SagaRun(definition, ...loaded),
  );
}
