// Serves the page of a trip until Ctrl+C. Each step takes a second, so that you can follow it.
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { sleep, systemRuntime } from '@quorate/runtime';
import { createCoordinator } from '@quorate/tcc-saga';
import { db, disconnect } from './database.ts';
import { tripSaga } from './trip.ts';
import { tripServer } from './web.ts';

const trip = tripSaga(db, () => sleep(systemRuntime, 1_000));
const coordinator = createCoordinator({ db, definitions: [trip] });
await coordinator.start();
const server = tripServer(coordinator, trip).listen(0, '127.0.0.1');
await once(server, 'listening');
console.log(`Open http://127.0.0.1:${(server.address() as AddressInfo).port}`);

await once(process, 'SIGINT');
server.close().closeAllConnections();
await coordinator.close();
await disconnect();
