/** The driver of a pool of node-redis (`createClientPool`). Each call borrows one of its clients, so two calls may overtake each other. */
import type { Driver, Line, SubscriberLine } from './driver.js';
import { RedisError } from './error.js';
import { type NodeRedis, nodeRedisDriver } from './node-redis.js';

interface Pool extends NodeRedis {
  execute<T>(work: (client: NodeRedis) => T | Promise<T>): Promise<T>;
}

/** Whether a client of node-redis is a pool. */
export function isPool(client: NodeRedis): client is Pool {
  return 'totalClients' in client && 'execute' in client;
}

/** Shows a pool to the layer. Its keys always get its `keyPrefix`, which its clients do not know. */
export function poolDriver(pool: Pool): Driver {
  const whole = nodeRedisDriver(pool, true);
  const borrow = <T>(work: (client: Driver) => T | Promise<T>): Promise<T> =>
    pool.execute((client) => work(nodeRedisDriver(client, true, whole.keyPrefix)));
  /** Opens a connection like those of the pool, unless it is dropped before the pool has lent a client. */
  const open = <L extends Line | SubscriberLine>(
    dial: (client: Driver) => L,
  ): { readonly opened: Promise<L>; readonly drop: () => void } => {
    let line: L | undefined;
    let isDropped = false;
    const opened = borrow((client) => {
      if (isDropped) throw new RedisError('REDIS_CLOSED', 'the connection was closed before it was open');
      return (line = dial(client));
    });
    // Each use of the line gets the error.
    opened.catch(() => undefined);
    const drop = (): void => {
      isDropped = true;
      line?.drop();
    };
    return { opened, drop };
  };
  return {
    ...whole,
    address: 'a pool',
    send: (command, bytes) =>
      !bytes && (command[0] === 'eval' || command[0] === 'evalsha')
        ? whole.send(command, bytes)
        : borrow((client) => client.send(command, bytes)),
    batch: (commands, atomic) => borrow((client) => client.batch(commands, atomic)),
    dial(ended) {
      const { opened, drop } = open((client) => client.dial(ended));
      opened.catch(ended);
      return {
        send: async (command, bytes) => (await opened).send(command, bytes),
        batch: async (commands, atomic) => (await opened).batch(commands, atomic),
        isGone: () => false,
        drop,
      };
    },
    dialSubscriber(events, bytes, random) {
      const { opened, drop } = open((client) => client.dialSubscriber(events, bytes, random));
      return {
        connect: async () => (await opened).connect(),
        subscribe: async (channels) => (await opened).subscribe(channels),
        ping: async () => (await opened).ping?.(),
        drop,
      };
    },
  };
}
