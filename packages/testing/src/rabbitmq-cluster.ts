import { join } from 'node:path';
import { randomId, systemRuntime } from '@quorate/runtime';
import { type Instance, type Startable, startInstance } from './instance.js';
import { freePorts } from './ports.js';
import { rabbitmq } from './services/rabbitmq.js';
import { ServiceUnavailableError, sourceOf } from './source.js';

/** Starts a cluster of RabbitMQ on 127.0.0.1, one server after the other. They end with this process at the latest. */
export async function startRabbitmqCluster(size: number): Promise<Instance[]> {
  const source = await sourceOf(rabbitmq);
  if (source.kind !== 'program') throw new ServiceUnavailableError(rabbitmq, 'a cluster');
  const [mapper = 0] = await freePorts(1);
  const cookie = randomId(systemRuntime).replaceAll(/\W/g, '');
  const names = Array.from({ length: size }, (_, at) => `quorate${mapper}n${at}@localhost`);
  const servers: Instance[] = [];
  for (const [at, name] of names.entries()) {
    const peers = names
      .slice(0, at + 1)
      .map((peer, n) => `cluster_formation.classic_config.nodes.${n + 1} = ${peer}`);
    const plan: Startable['plan'] = (place) => {
      // The servers find each other through one port mapper, which ends only when the last of them has.
      const own = rabbitmq.plan({ ...place, ports: [place.ports[0], place.ports[1] ?? 0, mapper] });
      const env = {
        ...own.run.env,
        RABBITMQ_NODENAME: name,
        RABBITMQ_CONFIG_FILE: join(place.folder, 'rabbitmq.conf'),
        RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: `-setcookie c${cookie}`,
      };
      const settings = ['distribution.listener.interface = 127.0.0.1', ...peers, ''].join('\n');
      return { ...own, files: { ...own.files, 'rabbitmq.conf': settings }, run: { ...own.run, env } };
    };
    servers.push(await startInstance({ ...rabbitmq, plan }, source));
  }
  return servers;
}
