// Servers that are started with accounts, because the shared ones of their kind have none or cannot change them.
import { createHash } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect as connectNats } from '@nats-io/transport-node';
import { randomId, retry, systemRuntime } from '@quorate/runtime';
import { freePorts, isolated, service } from '@quorate/testing';
import { Etcd3 } from 'etcd3';
import { connectAsync } from 'mqtt';
import type { Account } from './account.js';
import { kafkaGate } from './kafka-gate.js';

/** A server with one account that can be refused. */
interface Guarded extends Account, AsyncDisposable {
  /** The address for everybody else, who is never refused. */
  readonly directUrl: string;
}

/** The rights of the account. */
export type Rights = Record<'write' | 'read' | 'logIn', boolean>;

const ALL: Rights = { write: true, read: true, logIn: true };
const USER = 'service';

const as = (name: string, url: string): string => url.replace(/\/\/([^@]*@)?/, `//${name}:${name}@`);
const until = (check: () => Promise<unknown>) => retry(systemRuntime, check, { attempts: 300, maxMs: 200 });

/** Each function takes one right away, or gives all back. `apply` resolves once the server goes by the new rights. */
function switches(apply: (rights: Rights) => Promise<unknown>) {
  return {
    mayWrite: (write: boolean) => apply({ ...ALL, write }),
    mayRead: (read: boolean) => apply({ ...ALL, read }),
    mayLogIn: (logIn: boolean) => apply({ ...ALL, logIn }),
  };
}

/** A reload is not confirmed. So each one adds a new user, the marker, and is complete when that user can log in. */
async function nats(): Promise<Guarded> {
  const options = ({ write, read, logIn }: Rights, marker: string) => {
    const subjects = (isAllowed: boolean) => (isAllowed ? { allow: '>' } : { deny: '>' });
    const permissions = { publish: subjects(write), subscribe: subjects(read) };
    const users = [
      { user: USER, password: logIn ? USER : 'another', permissions },
      ...['anybody', marker].map((user) => ({ user, password: user })),
    ];
    return { settings: { authorization: JSON.stringify({ users }), no_auth_user: 'anybody' } };
  };
  const server = await isolated('nats', options(ALL, 'first'));
  return {
    url: as(USER, server.url),
    directUrl: server.url,
    cause: /permissions? violation|authorization violation|refuses its login/i,
    ...switches(async (rights) => {
      const marker = `m${randomId(systemRuntime)}`;
      await server.reload(options(rights, marker));
      await until(async () =>
        (await connectNats({ servers: server.url, user: marker, pass: marker })).close(),
      );
    }),
    [Symbol.asyncDispose]: () => server.stop(),
  };
}

/** Mosquitto, with a marker as for NATS. */
async function mqtt(): Promise<Guarded> {
  const folder = mkdtempSync(join(tmpdir(), 'quorate-accounts-'));
  const settings = { password_file: join(folder, 'passwords'), acl_file: join(folder, 'rights') };
  function write({ write, read, logIn }: Rights, marker: string): void {
    const salt = 'twelve bytes';
    const line = (user: string, password: string) =>
      `${user}:$6$${btoa(salt)}$${createHash('sha512').update(`${password}${salt}`).digest('base64')}\n`;
    writeFileSync(settings.password_file, line(USER, logIn ? USER : 'another') + line(marker, marker));
    const access = `${read ? 'read' : ''}${write ? 'write' : ''}`;
    writeFileSync(settings.acl_file, `topic readwrite #\nuser ${USER}\ntopic ${access} #\n`);
  }
  write(ALL, 'first');
  const server = await isolated('mqtt', { settings });
  return {
    url: as(USER, server.url),
    directUrl: server.url,
    dropsUnread: true,
    cause: /not authorized|may publish and subscribe/i,
    ...switches(async (rights) => {
      const marker = `m${randomId(systemRuntime)}`;
      write(rights, marker);
      await server.reload({ settings });
      await until(async () =>
        (await connectAsync(as(marker, server.url), { reconnectPeriod: 0 })).endAsync(),
      );
    }),
    async [Symbol.asyncDispose]() {
      await server.stop();
      rmSync(folder, { recursive: true });
    },
  };
}

async function etcd(): Promise<Guarded> {
  const server = await isolated('etcd');
  const open = new Etcd3({ hosts: server.url });
  for (const name of ['root', USER])
    await (await open.user(name).create(name)).addRole(await open.role(name).create());
  await open.auth.authEnable();
  open.close();
  const admin = new Etcd3({ hosts: server.url, auth: { username: 'root', password: 'root' } });
  const everything = admin.range({ prefix: '' });
  const { mayWrite, mayRead } = switches(({ write, read }) =>
    admin.role(USER).grant({ permission: !write ? 'Read' : read ? 'Readwrite' : 'Write', range: everything }),
  );
  await mayWrite(true);
  return {
    url: as(USER, server.url),
    directUrl: as('root', server.url),
    cause: /permission denied|authentication failed/i,
    mayWrite,
    mayRead,
    // A new password ends the account's tokens. Its open streams go on.
    mayLogIn: (isAllowed) => admin.user(USER).setPassword(isAllowed ? USER : 'another'),
    async [Symbol.asyncDispose]() {
      admin.close();
      await server.stop();
    },
  };
}

/** RabbitMQ is dear to start, so all rows share one, which ends with this process. */
let managedRabbitmq: ReturnType<typeof startManagedRabbitmq> | undefined;

async function startManagedRabbitmq() {
  const port = (await freePorts(1)).join();
  const settings = { 'management.tcp.ip': '127.0.0.1', 'management.tcp.port': port };
  const { url } = await isolated('rabbitmq', { settings });
  async function call(method: string, path: string, body?: object): Promise<void> {
    const headers = { authorization: `Basic ${btoa('guest:guest')}`, 'content-type': 'application/json' };
    const request = { method, headers, ...(body && { body: JSON.stringify(body) }) };
    const answer = await fetch(`http://127.0.0.1:${port}/api/${path}`, request);
    const text = await answer.text();
    if (!answer.ok) throw new Error(`${method} ${path}: ${answer.status} ${text}`);
  }
  await until(() => call('GET', 'whoami'));
  return { url, call };
}

async function rabbitmq(): Promise<Guarded> {
  const { url, call } = await (managedRabbitmq ??= startManagedRabbitmq());
  const name = `u${randomId(systemRuntime)}`;
  async function create({ write, read, logIn }: Rights): Promise<void> {
    await call('PUT', `users/${name}`, { password: logIn ? name : 'another', tags: '' });
    const rights = { configure: '.*', write: write ? '.*' : '^$', read: read ? '.*' : '^$' };
    await call('PUT', `permissions/%2F/${name}`, rights);
  }
  await create(ALL);
  return {
    url: as(name, url),
    directUrl: url,
    cause: /ACCESS.REFUSED/,
    // A channel remembers its rights for a minute. Deleting the user ends its connections.
    ...switches(async (rights) => {
      if (Object.values(rights).includes(false)) await call('DELETE', `users/${name}`);
      await create(rights);
    }),
    [Symbol.asyncDispose]: () => call('DELETE', `users/${name}`),
  };
}

async function kafka(): Promise<Guarded> {
  const directUrl = await service('kafka');
  const gate = await kafkaGate(directUrl, ALL);
  return {
    url: as(USER, `kafka://127.0.0.1:${gate.port}`),
    directUrl,
    cause: /authoriz|authentication failed/i,
    ...switches((rights) => {
      gate.allow(rights);
      return Promise.resolve();
    }),
    [Symbol.asyncDispose]: gate.close,
  };
}

/** Their rows run only in `npm run test:night -- silence`. */
export const GUARDED = { nats, mqtt, etcd, rabbitmq, kafka };
