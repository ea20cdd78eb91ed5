// Our relay in a process of its own, which ends when its standard input closes. A loader of TypeScript would count as its memory.
import kafkajs from 'kafkajs';
import pg from 'pg';
import { kafkaBroker, kafkajsClient } from 'quorate/brokers/kafka';
import { createRelay } from 'quorate/outbox';
import { pgDatabase } from 'quorate/sql/pg';

const { url, brokers, publishes } = JSON.parse(process.argv[2]);
const pool = new pg.Pool({ connectionString: url });
const broker = kafkaBroker(kafkajsClient(new kafkajs.Kafka({ brokers })));
process.stdin.resume().on('end', () => process.exit());

if (publishes === undefined) await createRelay({ db: pgDatabase(pool), publish: broker.publish }).start();
else {
  const { quorate } = await import('quorate');
  await quorate({ db: pool, service: 'orders', broker, publishes });
}
