// A process with a coordinator of sagas. It begins the trip that it is given, and kills itself with SIGKILL when it passes a point
// for the `dieAfter`th time.
import type { SqlDatabase } from '@quorate/sql';
import { createCoordinator, tccSagaEvents } from '@quorate/tcc-saga';
import { endWithParent } from '@quorate/testing/child';
import { openDatabase } from '@quorate/sql/internal/open-database';
import { type Trip, tripFunction, tripSaga } from './travel.fixture.js';

/** The first argument of the process, as JSON. */
export interface SagaTask {
  readonly url: string;
  readonly definition: string;
  readonly id: string;
  readonly trip: Trip;
  readonly dieAfter: number;
  readonly asFunction?: boolean;
}

endWithParent();
const task = JSON.parse(process.argv[2] ?? '') as SagaTask;
const db = (await openDatabase(task.url)).database as SqlDatabase;
const definition = (task.asFunction === true ? tripFunction : tripSaga)(db, task.definition);
const coordinator = createCoordinator({ db, definitions: [definition], leaseMs: 1000, pollMs: 50 });
let left = task.dieAfter;
tccSagaEvents.step.subscribe(() => {
  if (--left === 0) process.kill(process.pid, 'SIGKILL');
});
coordinator.start();
await coordinator.begin(definition, { id: task.id, input: task.trip });
