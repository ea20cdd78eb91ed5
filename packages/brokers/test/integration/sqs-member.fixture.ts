// A member whose process dies of the message `poison`.
import { sqsBroker } from '@quorate/brokers/sqs';
import { endWithParent } from '@quorate/testing/child';
import { PREFIX, sqsClients } from './sqs-clients.js';

const [url = '', topic = '', group = ''] = process.argv.slice(2);
endWithParent();
const broker = sqsBroker(sqsClients(url), { prefix: PREFIX, leaseMs: 2_000, onError: () => undefined });
await broker.subscribe(
  [topic],
  group,
  async ({ payload }) => {
    if (payload === 'poison') process.kill(process.pid, 'SIGKILL');
    await new Promise((sent) => process.send?.(payload, sent));
  },
  { retry: { attempts: 2 } },
);
