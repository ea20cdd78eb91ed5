// @tier slow
import { freshDatabase } from '@quorate/testing';
import { afterAll } from 'vitest';
import { postgresClients } from './clients.js';
import { testTransactionEnds } from './kit.js';

const database = await freshDatabase('postgres');
afterAll(() => database.drop());
await testTransactionEnds(await postgresClients(database.url));
