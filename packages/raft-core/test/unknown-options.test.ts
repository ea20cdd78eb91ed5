import { createKvClient, KvMachine, kvTransaction } from '@quorate/replicated-log/kv';
import { expect, it, onTestFinished } from 'vitest';
import { Cluster } from './node-cluster.js';

const refusalOf = (option: string) => ({ code: 'INVALID_OPTION', option });

it('a call with an unknown option is refused, and has no effect', async () => {
  const cluster = await Cluster.start({ machine: () => new KvMachine() });
  onTestFinished(() => cluster.close());
  const log = cluster.log(await cluster.elected());
  const kv = createKvClient(log);
  const { version } = await cluster.settled(kv.put('k', 'old'));
  const wrong: object = { version };
  await expect(kv.put('k', 'new', wrong)).rejects.toMatchObject(refusalOf('KvClient.put.version'));
  await expect(kv.delete('k', wrong)).rejects.toMatchObject(refusalOf('KvClient.delete.version'));
  await expect(log.close(wrong)).rejects.toMatchObject(refusalOf('ReplicatedLog.close.version'));
  expect(await cluster.settled(kv.get('k'))).toMatchObject({ version });
});

it('a transaction refuses a misspelled condition', () => {
  const wrong: object = { ifversion: 0 };
  for (const step of [{ type: 'put', value: Uint8Array.of(1) }, { type: 'delete' }] as const)
    expect(() => kvTransaction([{ ...step, key: 'k', ...wrong }])).toThrow('did you mean ifVersion?');
});
