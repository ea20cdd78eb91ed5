// @tier night
// The etcd of Debian and of conda-forge lacks `--bump-revision`, so this takes the page's second command.
import { sleep, systemRuntime } from '@quorate/runtime';
import { Etcd3 } from 'etcd3';
import { createLocks } from 'quorate/distributed-lock';
import { etcdBackend } from 'quorate/distributed-lock/etcd';
import { expect, it, onTestFinished } from 'vitest';
import { startProxy } from '../chaos/proxy.js';
import { etcdTools } from './harness/etcd.js';
import { guardedResource } from './harness/fences.js';
import { procedure } from './harness/page.js';
import { server } from './harness/servers.js';
import { traffic, until } from './harness/traffic.js';

const page = procedure('docs/distributed-lock/consensus.md#restore-etcd');
const DEFAULT_LEASE_MS = 30_000;

it('fences keep rising through a restore of etcd', async () => {
  const [{ etcdctl, snapshot, startRestored }, original] = [await etcdTools(), await server('etcd')];
  const address = await startProxy(original.port);
  onTestFinished(() => address[Symbol.asyncDispose]());
  function service() {
    const client = new Etcd3({ hosts: `http://127.0.0.1:${address.port}` });
    const locks = createLocks(etcdBackend({ client }), { onError: () => undefined });
    onTestFinished(() => locks.close().then(() => client.close()));
    return locks;
  }
  const resource = guardedResource();

  const older = service();
  const requests = traffic(() => resource.use(older));
  await requests.more();
  await etcdctl(original.url, 'snapshot', 'save', snapshot);
  await requests.more(200);
  const forgotten = await older.acquire('leader');
  expect(requests.failed).toEqual([]);

  address.leadTo(undefined);
  const leaseOver = sleep(systemRuntime, DEFAULT_LEASE_MS);
  const [{ Status }] = JSON.parse(await etcdctl(original.url, 'endpoint', 'status', '-w', 'json'));
  await original.kill();
  const restored = await startRestored((folder) =>
    page.command('etcdctl snapshot restore', { 'backup.db': snapshot, restored: folder }),
  );
  await leaseOver;

  // Mishap: the services get through before the revision is raised. They refuse, and name the revision to pass.
  address.leadTo(restored.port);
  const refusal = () =>
    /etcd went back from revision (\d+)/.exec(requests.failed.map(({ error }) => error).join());
  await until('a refusal', refusal);
  address.leadTo(undefined);
  const leaseOverAgain = sleep(systemRuntime, DEFAULT_LEASE_MS);
  expect(Number(refusal()?.[1])).toBeLessThanOrEqual(Status.header.revision);
  await page.program('Etcd3', { env: { ETCD_URL: restored.url, LAST_REVISION: String(refusal()?.[1]) } });
  await leaseOverAgain;
  address.leadTo(restored.port);

  // A new process has seen no revision, so it could not notice a lower one.
  const newer = service();
  await until('etcd answers', () => newer.inspect('leader'));
  const leader = await newer.acquire('leader');
  expect([forgotten.held, leader.fence > forgotten.fence]).toEqual([false, true]);
  const others = traffic(() => resource.use(newer));
  const before = requests.accepted.length;
  await until('the older service takes locks again', () => requests.accepted.length > before + 20);

  await Promise.all([requests.stop(), others.stop()]);
  resource.expectClean();
  expect(others.failed).toEqual([]);
});
