import { type Instance, type Startable, startInstance } from './instance.js';
import { freePorts } from './ports.js';
import { etcd } from './services/etcd.js';
import { ServiceUnavailableError, sourceOf } from './source.js';

/** Starts a cluster of etcd on 127.0.0.1. Its members end with this process at the latest. */
export async function startEtcdMembers(size: number): Promise<Instance[]> {
  const source = await sourceOf(etcd);
  if (source.kind !== 'program') throw new ServiceUnavailableError(etcd, 'a cluster');
  const peers = await freePorts(size);
  const cluster = peers.map((port) => `m${port}=${etcd.url(port)}`).join();
  // A member answers only once the cluster has a leader, so all start at once.
  return Promise.all(
    peers.map((peer) => {
      const plan: Startable['plan'] = (place) => {
        const { run } = etcd.plan({ ...place, ports: [place.ports[0], peer] });
        // The last of two equal flags counts.
        return { run: { ...run, args: [...run.args, '--name', `m${peer}`, '--initial-cluster', cluster] } };
      };
      return startInstance({ ...etcd, plan }, source);
    }),
  );
}
