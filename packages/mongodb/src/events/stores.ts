/** The stores that `@quorate/outbox` finds on a MongoDB database. */
import type { EventStores } from '@quorate/outbox/internal';
import type { Handle } from '../handle.js';
import type { Transaction } from '../open-transaction.js';
import { adminStore } from './admin.js';
import { inboxStore } from './inbox.js';
import { jobStore } from './jobs.js';
import { publishStore } from './publish.js';
import { queueStore } from './queue-counts.js';
import { relayStores } from './relay-stores.js';
import { scheduleStore } from './schedules.js';
import { Statements } from './statements.js';

/** Sends nothing. Each store sets its collections up at its first use. */
export function eventStores(handle: Handle): EventStores<Transaction> {
  return {
    publish: publishStore(handle),
    admin: adminStore(new Statements(handle)),
    relay: (options) => relayStores(handle, options),
    inbox: (consumer) => inboxStore(handle, consumer),
    jobs: (limits) => jobStore(new Statements(handle, limits)),
    queues: (limits) => queueStore(new Statements(handle, limits)),
    schedules: (limits) => scheduleStore(new Statements(handle, limits)),
  };
}
