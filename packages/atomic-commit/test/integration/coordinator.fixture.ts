// A process that moves money until it is told to end, and kills itself with SIGKILL at the point that it is given.
import { atomicCommitEvents, createTransactionManager, sqlDecisions } from '@quorate/atomic-commit';
import { endWithParent } from '@quorate/testing/child';
import { type BankUrls, openBank, transfer } from './bank.fixture.js';

/** The first argument of the process, as JSON. */
export interface Task {
  readonly urls: BankUrls;
  readonly name: string;
  /** Such as `deciding` or `finished stock`. */
  readonly dieAt: string;
  readonly account: number;
}

endWithParent();
const task = JSON.parse(process.argv[2] ?? '') as Task;
const bank = openBank(task.urls);
const participants = [bank.orders, bank.stock] as const;
const manager = createTransactionManager({
  name: task.name,
  participants,
  decisions: sqlDecisions(bank.ledger),
  // It must not roll back the transaction of a slow neighbour, which has yet to reach its own point.
  abandonedAfterMs: 3_600_000,
});
atomicCommitEvents.step.subscribe(({ point, participant }) => {
  const passed = participant === undefined ? point : `${point} ${participant}`;
  if (task.dieAt === passed) process.kill(process.pid, 'SIGKILL');
});
for (;;) await manager.atomic(participants, (transactions) => transfer(transactions, 1, task.account));
