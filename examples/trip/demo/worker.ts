// A process with a coordinator. It tells its parent what it does, and waits for the answer, which may be SIGKILL.
import { once } from 'node:events';
import { pgDatabase } from '@quorate/sql/pg';
import { createCoordinator } from '@quorate/tcc-saga';
import { endWithParent } from '@quorate/testing/child';
import { Pool } from 'pg';
import { tripSaga } from '../src/trip.ts';

endWithParent();
const db = pgDatabase(new Pool({ connectionString: process.argv[2] }));
const trip = tripSaga(db, async (line) => {
  process.send?.(line);
  await once(process, 'message');
});
await createCoordinator({ db, definitions: [trip], leaseMs: 1_000, pollMs: 100 }).start();
