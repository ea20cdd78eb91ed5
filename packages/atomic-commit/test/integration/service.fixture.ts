// A service that takes part in transactions over TCP, and kills itself with SIGKILL at the moment that it is given.
import { serveParticipant } from '@quorate/atomic-commit/transport';
import type { SqlTransaction } from '@quorate/sql';
import { endWithParent } from '@quorate/testing/child';
import { createTransport } from '@quorate/transport';
import { createTcpLink } from '@quorate/transport/tcp';
import { type BankUrls, openBank } from './bank.fixture.js';
import { dying, type Moment } from './death.fixture.js';

/** The first argument of the process, as JSON. */
export interface ServiceTask {
  readonly urls: BankUrls;
  readonly coordinator: string;
  readonly dieAt: Moment | undefined;
}

const operations = {
  add: (tx: SqlTransaction, amount: number) =>
    tx.query('update account set balance = balance + ? where id = 1', [amount]),
};
export type Offered = typeof operations;

const { urls, coordinator, dieAt } = JSON.parse(process.argv[2] ?? '') as ServiceTask;
const transport = createTransport(
  createTcpLink({ self: 'service', clusterId: 'bank', auth: 'none', peers: { coordinator } }),
);
const participant = dying(openBank(urls).stock, () => process.kill(process.pid, 'SIGKILL'), dieAt);
serveParticipant(transport, { participant, operations });
await transport.start();
endWithParent();
