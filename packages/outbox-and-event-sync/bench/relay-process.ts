// A relay in a process of its own. It waits for its share of the partitions, and publishes between `resume` and `pause`.
import { createRelay } from '@quorate/outbox-and-event-sync';
import { pgDatabase } from '@quorate/sql/pg';
import { endWithParent } from '@quorate/testing/child';
import pg from 'pg';

const pool = new pg.Pool({ connectionString: JSON.parse(process.argv[2] ?? '') as string });
const relay = createRelay({
  db: pgDatabase(pool),
  leaseMs: 1_500,
  publish(messages) {
    process.send?.(messages.length);
    return Promise.resolve(messages.map(() => 'published'));
  },
});
relay.pause();
await relay.start();
process.on('message', (command: 'pause' | 'resume') => relay[command]());
endWithParent(() => void relay.close().then(() => pool.end()));
