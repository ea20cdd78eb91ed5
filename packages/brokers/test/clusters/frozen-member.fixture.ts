// A member that freezes in the handler of the payload 0, while later messages wait in its memory.
import { kafkaBroker } from '@quorate/brokers/kafka';
import { sleep, systemRuntime } from '@quorate/runtime';
import { endWithParent } from '@quorate/testing/child';
import { variantOf } from '../integration/kafka-variants.js';

endWithParent();
const [variant = '', topic = '', ...brokers] = process.argv.slice(2);
const broker = kafkaBroker(variantOf(variant, brokers), { onError: () => undefined });
await broker.subscribe([topic], topic, async ({ payload }) => {
  process.send?.(payload);
  if (payload !== 0) return;
  await sleep(systemRuntime, 500);
  process.kill(process.pid, 'SIGSTOP');
});
