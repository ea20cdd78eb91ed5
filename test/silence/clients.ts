// Clients that do not read a login from their address themselves. They have the settings of the manual.
import { connect, type NatsConnection } from '@nats-io/transport-node';
import { Etcd3 } from 'etcd3';
import type { Site } from './row.js';

/** The name and password in an address, if it has any. */
export function loginOf(url: string): { username: string; password: string } | undefined {
  if (!url.includes('@')) return undefined;
  const { username, password } = new URL(url);
  return { username, password };
}

export async function natsAt(url: string, defer: Site['defer']): Promise<NatsConnection> {
  const login = loginOf(url);
  const connection = await connect({
    servers: new URL(url).host,
    pingInterval: 2_000,
    maxReconnectAttempts: -1,
    ignoreAuthErrorAbort: true,
    ...(login && { user: login.username, pass: login.password }),
  });
  defer(() => connection.close());
  return connection;
}

export function etcdAt(url: string, defer: Site['defer']): Etcd3 {
  const auth = loginOf(url);
  const client = new Etcd3({ hosts: new URL(url).origin, ...(auth && { auth }) });
  defer(() => client.close());
  return client;
}
