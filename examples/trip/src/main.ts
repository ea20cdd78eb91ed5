// Books a trip that the manager approves, and one that the manager refuses.
import { randomId, systemRuntime } from '@quorate/runtime';
import { createCoordinator } from '@quorate/tcc-saga';
import { db, disconnect } from './database.ts';
import { tripSaga } from './trip.ts';

const trip = tripSaga(db, (line) => console.log(`  ${line}`));
const coordinator = createCoordinator({ db, definitions: [trip] });
await coordinator.start();

async function book(hotels: readonly string[], approved: boolean): Promise<void> {
  const id = randomId(systemRuntime);
  console.log(`A trip to ${hotels.join(' and ')}:`);
  await coordinator.begin(trip, { id, input: { hotels } });
  await coordinator.signal(id, 'approval', approved);
  const { status, result, errors } = await coordinator.wait<typeof trip>(id);
  console.log(`  ${status}: ${result ?? errors[''] ?? ''}`);
}

await book(['Oslo', 'Bergen'], true);
await book(['Milan', 'Rome'], false);

await coordinator.close();
await disconnect();
