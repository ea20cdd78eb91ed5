import { jetstream, type JetStreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { natsBroker } from '@quorate/outbox-and-event-sync/nats';
import { describeError } from '@quorate/runtime';
import { freePorts, isolated } from '@quorate/testing';
import { expect, it, onTestFinished } from 'vitest';
import { NEVER, placed } from './broker-messages.js';

const PATIENT = { timeout: 90_000 };

it(
  'keeps a stream on three servers of a cluster, and goes on without its leader',
  { timeout: 240_000 },
  async () => {
    const ports = await freePorts(3);
    const routes = ports.map((port) => `"nats://127.0.0.1:${port}"`).join(', ');
    const servers = await Promise.all(
      ports.map(async (port, at) => {
        const cluster = `{ name: c, listen: "127.0.0.1:${port}", routes: [${routes}] }`;
        const server = await isolated('nats', { settings: { server_name: `n${at}`, cluster } });
        onTestFinished(() => server.stop());
        return server;
      }),
    );
    const connection = await connect({ servers: servers.map(({ url }) => url), maxReconnectAttempts: -1 });
    onTestFinished(() => connection.close());
    const client = jetstream(connection, { timeout: 2_000 });
    const { streams }: JetStreamManager = await client.jetstreamManager(false);
    /** Requests fail while the cluster has an election. */
    const eventually = (request: () => Promise<unknown>) =>
      expect.poll(() => request().then(() => true), PATIENT).toBe(true);
    await eventually(() => streams.add({ name: 'ready', num_replicas: 3 }));

    // A stream with one replica stays as it is, until `replicas` says otherwise.
    await eventually(() => streams.add({ name: 'old', subjects: ['old.>'], retention: 'interest' }));
    const errors: string[] = [];
    await using warned = natsBroker(client, {
      stream: 'old',
      onError: (error) => errors.push(describeError(error)),
    });
    await eventually(() => warned.declare(['placed'], 'mailer'));
    expect(errors).toEqual([expect.stringContaining('BROKER_UNSAFE')]);
    await using raised = natsBroker(client, { stream: 'old', replicas: 3 });
    await eventually(() => raised.declare(['placed'], 'mailer'));
    await expect.poll(() => streams.info('old'), PATIENT).toMatchObject({ config: { num_replicas: 3 } });

    await using broker = natsBroker(client, { onError: () => undefined });
    await eventually(() => broker.declare(['placed'], 'mailer'));
    const [before, after] = [placed(2).slice(0, 1), placed(2).slice(1)];
    await expect.poll(() => broker.publish(before, NEVER), PATIENT).toEqual(['published']);
    let leader: string | undefined;
    await expect
      .poll(async () => (leader = (await streams.info('quorate')).cluster?.leader), PATIENT)
      .toBeTruthy();
    await servers[Number(leader?.slice(1))]?.kill();
    await expect.poll(() => broker.publish(after, NEVER), PATIENT).toEqual(['published']);
    await expect
      .poll(async () => (await streams.info('quorate')).state.messages, PATIENT)
      .toBeGreaterThanOrEqual(2);
  },
);
