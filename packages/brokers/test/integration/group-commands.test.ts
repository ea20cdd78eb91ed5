// @tier slow
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { main } from '@quorate/brokers/cli';
import { freshDatabase, service } from '@quorate/testing';
import { expect, it, onTestFinished } from 'vitest';
import { brokers } from './broker-clients.js';
import { message, NEVER, newName } from './broker-messages.js';

async function run(...args: string[]) {
  const lines: string[] = [];
  const print = (line: string) => lines.push(line);
  return { code: await main(args, { out: print, error: print }), text: lines.join('\n') };
}

it.for(['postgres', 'redis', 'nats', 'rabbitmq'] as const)('runs a group on %s', async (kind) => {
  await using database = kind === 'postgres' ? await freshDatabase(kind) : undefined;
  const url = database?.url ?? (await service(kind));
  // On NATS, the messages of a fetch that fails come again after a lease, which a poll must outlast.
  const { broker: opened, end } = await brokers[kind](url, 30_000);
  await using client = {
    opened,
    async [Symbol.asyncDispose]() {
      await end?.();
    },
  };
  await using broker = client.opened;
  const name = newName();
  const json = async (...args: string[]): Promise<unknown> =>
    JSON.parse((await run(...args, '--broker', url, '--group', name, '--json')).text);

  // A group without order, whose queue on RabbitMQ has other arguments than the command would choose.
  const member = await broker.subscribe([name], name, () => Promise.reject(new Error('no such\ncustomer')), {
    orderBy: 'none',
    retry: { attempts: 1 },
  });
  const sent = message(name, 'a', { total: 1 });
  await broker.publish([sent, message(name, 'b', 2)], NEVER);
  await expect.poll(() => broker.group(name).listDead()).toHaveLength(2);
  await expect.poll(() => member.inFlight).toBe(0);
  await member.close();
  for (const args of [['lag', '--topics', name], ['dead'], ['retire', '--topics', name, '--force']]) {
    const { code, text } = await run(...args, '--broker', url, '--group', `${name}x`);
    expect([code, text]).toEqual([1, expect.stringContaining('GROUP_NOT_FOUND')]);
  }

  expect(await json('dead', '--key', 'a')).toMatchObject({
    letters: [{ id: sent.id, payload: { total: 1 } }],
  });
  expect((await run('dead', '--broker', url, '--group', name, '--id', sent.id)).text).toBe(
    `ID\tTOPIC\tKEY\tATTEMPTS\tREASON\n${sent.id}\t${name}\ta\t1\tno such customer`,
  );
  expect(await json('redrive', '--key', 'a')).toEqual({ redriven: 1 });
  const topics = kind === 'postgres' || kind === 'nats' ? [] : ['--topics', name];
  await expect.poll(() => json('lag', ...topics)).toEqual({ lag: 1 });
  expect(await json('retire', '--topics', name)).toEqual({ removed: name });
  // RabbitMQ keeps the empty queue.
  await expect
    .poll(async () => (await run('lag', '--topics', name, '--broker', url, '--group', name)).text)
    .toMatch(kind === 'rabbitmq' ? 'lag: 0' : 'GROUP_NOT_FOUND');
  expect(await json('dead')).toMatchObject({ letters: [{ key: 'b' }] });
});

it('takes the broker that a module exports, and refuses what is none', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'quorate-broker-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const lag = async (name: string, source: string) => {
    await writeFile(join(folder, name), source);
    return run('lag', '--broker', join(folder, name), '--group', 'mailer', '--topics', 'a,b');
  };
  const own = 'export const broker = { group: () => ({ lag: (topics) => topics.length }), close() {} };';
  expect(await lag('own.mjs', own)).toEqual({ code: 0, text: 'lag: 2' });
  expect((await lag('none.mjs', 'export default 1;')).text).toContain('a module that exports a broker');
  const { code, text } = await run('lag', '--broker', 'gopher://ann:secret@127.0.0.1', '--group', 'mailer');
  expect([code, text.includes('gopher://'), text.includes('secret')]).toEqual([1, true, false]);
});
