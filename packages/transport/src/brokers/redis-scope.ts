/**
 * The channels of Redis ignore database numbers and key prefixes. Two deployments that rely on those to stay apart, and that have
 * the same `clusterId`, would therefore form one cluster. Other channel names would cut off nodes of 1.6.0. So each node
 * subscribes to one more channel, on which nothing is sent and whose name tells its database and prefix, and refuses to start
 * beside a node with another one.
 */
import type { Redis } from '@quorate/runtime/internal/redis';
import { TransportError } from '@quorate/transport';

export class RedisScope {
  /** The channel to subscribe to before {@link RedisScope.check}. Of two nodes that start together, one then sees the other. */
  readonly channel: string;
  readonly #stem: string;

  /** `clusterSubject` has no character that is special in a pattern of Redis. */
  constructor(clusterSubject: string, database: number, keyPrefix: string) {
    this.#stem = `${clusterSubject}.scope.`;
    this.channel = `${this.#stem}db=${String(database)},keyPrefix=${encodeURIComponent(keyPrefix)}`;
  }

  /** Rejects if the cluster has a node with another database or prefix. A server that forbids PUBSUB cannot tell. */
  async check(connection: Pick<Redis, 'command'>): Promise<void> {
    const listed = await connection.command(['pubsub', 'channels', `${this.#stem}*`]).catch(() => []);
    const other = (listed as unknown[]).map(String).find((channel) => channel !== this.channel);
    if (other === undefined) return;
    const [theirs, ours] = [other, this.channel].map((channel) => channel.slice(this.#stem.length));
    throw new TransportError(
      'BROKER_UNUSABLE',
      `this clusterId is in use by a node with ${String(theirs)}, but this client has ${String(ours)}. Redis does not keep ` +
        'their channels apart: give each deployment its own clusterId, or pass { acrossPrefixes: true } to redisBus if they ' +
        'are one cluster',
      { definite: true },
    );
  }
}
