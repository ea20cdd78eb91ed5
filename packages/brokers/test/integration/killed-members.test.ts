// @tier slow
import { fork } from 'node:child_process';
import { join } from 'node:path';
import { compiled, service, startRedisCluster } from '@quorate/testing';
import { it } from 'vitest';
import { brokers } from './broker-clients.js';
import { message, NEVER, newName } from './broker-messages.js';

const LEASE_MS = 2_000;

// The simulation of dispatching pins that this takes no longer than a lease.
it.concurrent.for(['nats', 'rabbitmq', 'redisCluster'] as const)(
  'goes on in order with the keys of members that get SIGKILL, on %s',
  async (kind, { expect, onTestFinished }) => {
    await using cluster = kind === 'redisCluster' ? await startRedisCluster(3) : undefined;
    const url = kind === 'redisCluster' ? (cluster?.masters[0]?.url ?? '') : await service(kind);
    const name = newName();
    const { broker: opened, end } = await brokers[kind](url, LEASE_MS);
    onTestFinished(async () => {
      await end?.();
    });
    await using broker = opened;
    await broker.declare([name], name);

    let keys = 0;
    /** Publishes three messages each for new keys, until a member has some. */
    const publishUntil = (hasSome: () => boolean) =>
      expect
        .poll(
          async () => {
            const fresh = [keys++, keys++].flatMap((key) =>
              [0, 1, 2].map((n) => message(name, `k${key}`, n)),
            );
            const outcomes = await broker.publish(fresh, NEVER).catch(() => []);
            // A publish that timed out leaves its keys incomplete.
            if (outcomes.filter((one) => one === 'published').length === 6) complete.push(keys - 2, keys - 1);
            return hasSome();
          },
          { interval: 250, timeout: 120_000 },
        )
        .toBe(true);
    const complete: number[] = [];
    const stuckMember = async () => {
      const program = await compiled(join(import.meta.dirname, 'stuck-member.fixture.ts'));
      const child = fork(program, [kind, url, String(LEASE_MS), name], { execArgv: [] });
      onTestFinished(() => void child.kill('SIGKILL'));
      const said = new Set<unknown>();
      child.on('message', (word) => said.add(word));
      // The keys of a slow start would tie nearly all partitions to the members that are stuck, and leave none for the last.
      await expect.poll(() => said, { timeout: 120_000 }).toContain('subscribed');
      await publishUntil(() => said.has('holding'));
      return child;
    };

    // On NATS and RabbitMQ the first also passes on the keys of the others.
    const stuck = [await stuckMember(), await stuckMember()];
    const seen = new Map<string, Set<unknown>>();
    await broker.subscribe(
      [name],
      name,
      ({ key, payload }) => seen.set(key, (seen.get(key) ?? new Set()).add(payload)),
      {
        partitioned: true,
      },
    );
    const finished = () => complete.map((key) => [...(seen.get(`k${key}`) ?? [])]);
    // After a stall this member may get all keys, until the others are back.
    await publishUntil(() => seen.size > 0 && finished().some((payloads) => payloads.length === 0));
    for (const child of stuck) child.kill('SIGKILL');
    await expect.poll(finished).toEqual(complete.map(() => [0, 1, 2]));
  },
);
