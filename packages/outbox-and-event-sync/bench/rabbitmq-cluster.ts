// The kit's check of a cluster that loses a server, on three servers of RabbitMQ. They take too long to start for a test.
import { describe, it } from 'node:test';
import { conformance } from '@quorate/outbox-and-event-sync/conformance';
import { rabbitmqBroker } from '@quorate/outbox-and-event-sync/rabbitmq';
import { startRabbitmqCluster } from '@quorate/testing';
import { connect } from 'amqplib';

conformance({
  name: 'a broker over a cluster of RabbitMQ conforms',
  runner: {
    describe: (name, define) => void describe(name, define),
    it: (name, run) => void (name.includes('cluster') && it(name, run)),
  },
  cluster: true,
  async setup() {
    const servers = await startRabbitmqCluster(3);
    // So the first server has all connections, and leads the queues.
    const firstThatAnswers = async (at = 0): ReturnType<typeof connect> =>
      connect(servers[at]?.url ?? '').catch((error: unknown) => {
        if (at + 1 === servers.length) throw error;
        return firstThatAnswers(at + 1);
      });
    return {
      open: () => rabbitmqBroker(firstThatAnswers, { leaseMs: 4_000, onError: () => undefined }),
      loseServer: async () => servers[0]?.kill(),
      async close() {
        for (const server of servers) await server.stop();
      },
    };
  },
});
