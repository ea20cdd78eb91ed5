/** Finds the client behind a proxy. The one that nestjs-cls injects stands for another transaction in each request. */
import { types } from 'node:util';

/**
 * The object to which a proxy binds its methods at this moment, if that has `method`. Otherwise `client` itself.
 * Remember state by the result, but send statements through `client`, which may log or change them.
 */
export function realClient<Client extends object>(client: Client, method: string): Client {
  if (!types.isProxy(client)) return client;
  // A proxy that logs or times every method may take `valueOf` for a statement, and throw or reject.
  try {
    const real = Object(client.valueOf()) as Client;
    if (types.isPromise(real)) real.catch(() => undefined);
    return !types.isProxy(real) && method in real ? real : client;
  } catch {
    return client;
  }
}

/** Returns `part`, which only one transaction has. If a proxy wraps that too, it may be new at each use, so `handle` has to do. */
export function transactionKey(handle: object, part: object): object {
  return types.isProxy(part) ? handle : part;
}
