// @tier slow
import { readYourWrites } from '@quorate/replication-adapters/pg';
import { isolated, startStandby } from '@quorate/testing';
import pg from 'pg';
import { expect, it, onTestFinished } from 'vitest';

it('warns once of a pool that alternates between replicas, but not of a restart or a replacement', async () => {
  const server = await isolated('postgres');
  const [first, second] = await Promise.all([startStandby(server), startStandby(server)]);
  let target = first;
  class BalancedClient extends pg.Client {
    constructor() {
      super(target.url);
    }
  }
  const primary = new pg.Pool({ connectionString: server.url });
  const endpoint = new pg.Pool({ connectionString: first.url, Client: BalancedClient, maxUses: 1 });
  endpoint.on('error', () => undefined);
  const warnings: string[] = [];
  const note = ({ message }: Error) => message.includes('readYourWrites') && warnings.push(message);
  process.on('warning', note);
  onTestFinished(async () => {
    process.off('warning', note);
    await Promise.all([primary.end(), endpoint.end()]);
    await Promise.all([server, first, second].map((one) => one.stop()));
  });
  const reads = readYourWrites(primary, [endpoint], { answerMs: 60_000, timeoutMs: 60_000 });
  // No replica has this position, so each read asks again.
  const ahead = (await reads.token()).replace(/^\w+/, 'FFFF');
  const readFrom = async (...replicas: (typeof first)[]) => {
    for (target of replicas) expect(await reads.reader(ahead)).toBe(primary);
    await new Promise(setImmediate);
  };

  await readFrom(first);
  await first.restart();
  await readFrom(first, first, second, second);
  expect(warnings).toEqual([]);
  await readFrom(first, second, first);
  expect(warnings).toEqual([
    expect.stringMatching(/^REPLICAS_SHARE_POOL: replicaPools\[0] .* a pool of its own/),
  ]);
  expect(await reads.reader()).toBe(endpoint);
});
