// A member of a partitioned group that finishes nothing, and tells its parent when it has subscribed and when it has a message.
import { abortable } from '@quorate/runtime';
import { endWithParent } from '@quorate/testing/child';
import { brokers } from './broker-clients.js';

const [kind = '', url = '', leaseMs, name = ''] = process.argv.slice(2);
endWithParent();
const { broker } = await brokers[kind as keyof typeof brokers](url, Number(leaseMs));
await broker.subscribe(
  [name],
  name,
  (_, signal) => {
    process.send?.('holding');
    return abortable(new Promise(() => undefined), signal);
  },
  { partitioned: true },
);
process.send?.('subscribed');
