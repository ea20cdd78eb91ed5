import type { AnyDefinition } from '../../definition/definition.js';
import { isFunctionSaga } from '../../function/define.js';
import { functionDriver } from '../function-runs/first-attempt.js';
import type { FencedWriter } from '../run/fenced-writer.js';
import { Journal } from '../run/journal.js';
import type { Run } from '../run/run.js';
import type { RunDriver } from '../host/run-host.js';
import { SagaRun } from '../declared-runs/saga-run.js';
import { TccRun } from '../declared-runs/tcc-run.js';

/** The driver for each kind of definition. */
export function driverOf(definition: AnyDefinition, run: Run, writer: FencedWriter): RunDriver {
  if (!('steps' in definition)) return new TccRun(run, writer, definition);
  if (isFunctionSaga(definition)) return functionDriver(definition, run, writer);
  return new Journal(run, writer, definition, (...loaded) => new SagaRun(definition, ...loaded));
}
