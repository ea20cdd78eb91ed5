// The cost of an outbox: `npm run bench -w @quorate/outbox-and-event-sync -- [PART ...]`.
// All parts run on one private PostgreSQL server that waits for the disk.
import { choiceOption } from '@quorate/runtime';
import { brokers } from './brokers.js';
import { drain, million, peers, processes, snapshot } from './delivery.js';
import { keyIndex, producer } from './producer.js';
import { pool, server } from './stage.js';

const PARTS = {
  producer,
  'key-index': keyIndex,
  drain,
  processes,
  snapshot,
  peers,
  brokers,
  million,
};
const names = Object.keys(PARTS) as (keyof typeof PARTS)[];
const chosen = process.argv.slice(2).map((name) => choiceOption('part', name, names));
// The brokers have a section of their own, `bench:brokers`.
const wanted = new Set(chosen.length > 0 ? chosen : names.filter((name) => name !== 'brokers'));

for (const name of wanted) {
  await pool.query(`truncate raw, outbox_message; update outbox_settings set notify_until = '-infinity'`);
  await PARTS[name]();
}
await pool.end();
await server.stop();
