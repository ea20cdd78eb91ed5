// @tier slow
import { conformance } from '@quorate/brokers/conformance';
import { sqsBroker } from '@quorate/brokers/sqs';
import { service } from '@quorate/testing';
import { awsAddress } from '@quorate/testing/aws';
import { describe, it, vi } from 'vitest';
import { cuttingProxy } from './cutting-proxy.js';
import { PREFIX, sqsClients } from './sqs-clients.js';

// The checks mostly wait for polls, and share no names.
vi.setConfig({ maxConcurrency: 4 });

conformance({
  name: 'a broker over sqs conforms',
  runner: { describe: describe.concurrent, it },
  timeoutMs: 200_000,
  // The emulator keeps nothing on disk, and AWS is not ours to restart.
  restarts: false,
  async setup({ faults }) {
    const url = await service('sqs');
    const [sqs, sns] = [
      await cuttingProxy(awsAddress(url, 'sqs')),
      await cuttingProxy(awsAddress(url, 'sns')),
    ];
    const opened = new Set<Disposable>();
    // A lease that lapses or a request that is repeated brings copies, which only the checks with faults accept.
    const leaseMs = faults ? 3_000 : 60_000;
    return {
      open({ differs = false } = {}) {
        const clients = sqsClients(url, { sqs: sqs.url, sns: sns.url });
        opened.add(clients);
        const times = { leaseMs: differs ? 2 * leaseMs : leaseMs, timeoutMs: 60_000 };
        return sqsBroker(clients, { ...times, prefix: PREFIX, onError: () => undefined });
      },
      cut() {
        sqs.cut();
        sns.cut();
      },
      async close() {
        for (const clients of opened) clients[Symbol.dispose]();
        await Promise.all([sqs.close(), sns.close()]);
      },
    };
  },
});
