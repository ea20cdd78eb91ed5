// A process with a coordinator. It begins the order that it is given, if any, runs until it is told to end, and
// kills itself with SIGKILL at the point that it is given, if any.
import { pgDatabase } from '@quorate/sql/pg';
import { createCoordinator, tccSagaEvents } from '@quorate/tcc-saga';
import { endWithParent } from '@quorate/testing/child';
import { Pool } from 'pg';
import { type Order, orderTcc } from './shop.fixture.js';

/** The first argument of the process, as JSON. */
export interface Task {
  readonly url: string;
  /** The name of the definition: coordinators of different ones leave each other alone. */
  readonly definition: string;
  readonly deadlineMs: number;
  readonly leaseMs: number;
  readonly order?: Order;
  /** Such as `deciding` or `invoking money confirm`. */
  readonly dieAt?: string;
  /** How many times it passes that point until it dies. */
  readonly dieAfter?: number;
}

const task = JSON.parse(process.argv[2] ?? '') as Task;
const pool = new Pool({ connectionString: task.url });
const db = pgDatabase(pool);
const definition = orderTcc(db, task.definition, task.deadlineMs);
const coordinator = createCoordinator({
  db,
  definitions: [definition],
  leaseMs: task.leaseMs,
  pollMs: 50,
  concurrency: 8,
  // Some orders fail on purpose.
  onError: () => undefined,
});

let left = task.dieAfter ?? 1;
tccSagaEvents.step.subscribe((step) => {
  if (task.dieAt === undefined) return;
  const point = [step.point, step.branch, step.op].filter((part) => part !== undefined).join(' ');
  if ((task.dieAt === 'any' || task.dieAt === point) && --left === 0) process.kill(process.pid, 'SIGKILL');
});

coordinator.start();
const { order } = task;
if (order !== undefined) {
  await db.transaction(async (tx) => {
    await tx.query("insert into shop_order values ($1, 'pending')", [order.id]);
    await coordinator.begin(definition, { id: order.id, input: order, tx });
  });
  coordinator.wake();
}
endWithParent(() => {
  void coordinator.close().then(() => pool.end());
});
