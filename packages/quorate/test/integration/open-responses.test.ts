// @tier slow
// Every part that holds an HTTP response lets its server close, and its process end, whatever its target and its reader do.
import { once } from 'node:events';
import { Agent, createServer, get, type IncomingMessage, type RequestListener } from 'node:http';
import { type AddressInfo, createServer as createTcpServer } from 'node:net';
import { spawn } from 'node:child_process';
import { deferred } from '@quorate/runtime';
import Database from 'better-sqlite3';
import { sharedQuorate } from 'quorate';
import { describe, expect, onTestFinished, test } from 'vitest';
import { MEMBERS, nodeListener, type Served, Target, TOKEN } from './open-responses-members.js';

async function listen(listener: RequestListener) {
  const server = createServer(listener).listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  return { server, port: (server.address() as AddressInfo).port };
}

/** A client that keeps its one connection, as a browser does. */
function clientOf(port: number, { path, token }: Pick<Served, 'path' | 'token'>) {
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  onTestFinished(() => agent.destroy());
  const headers = { authorization: `Bearer ${token}` };
  const open = () =>
    new Promise<IncomingMessage>((resolve, reject) => {
      get({ host: '127.0.0.1', port, path, agent, headers }, resolve).on('error', reject);
    });
  const isConnected = () =>
    Object.values(agent.freeSockets)
      .flat()
      .some((socket) => socket?.writable);
  return { open, isConnected };
}

/** The steps of the manual. A server that stays open fails the poll. */
async function shutDown({ beforeServer }: Served, server: ReturnType<typeof createServer>) {
  await beforeServer?.();
  let isClosed = false;
  server.close(() => (isClosed = true));
  await expect.poll(() => isClosed, { timeout: 30_000 }).toBe(true);
}

describe.each(Object.entries(MEMBERS))('%s', (name, serve) => {
  async function opened(target: Target) {
    const served = await serve(target);
    const { server, port } = await listen(served.listener);
    const client = clientOf(port, served);
    const response = await client.open();
    response.on('error', () => undefined);
    expect(response.statusCode).toBe(200);
    await once(response, 'readable');
    return { served, server, client, response };
  }

  test('ends its stream, although the client connects again', async () => {
    const { served, server, client, response } = await opened(new Target());
    const returns = async (stream: IncomingMessage): Promise<unknown> => {
      await new Promise((resolve) => stream.resume().on('close', resolve));
      // Only on the old connection, because the port may soon be somebody else's.
      await new Promise(setImmediate);
      return client.isConnected() ? client.open().then(returns, () => undefined) : undefined;
    };
    const ended = returns(response);
    await shutDown(served, server);
    await ended;
    // A browser takes an end as the signal to connect again, and a client of a watch takes an error.
    expect(response.complete).toBe(!name.includes('watch'));
    await served.close();
  });

  test('lets the server close while its target does not answer', async () => {
    const target = new Target();
    const { served, server, response } = await opened(target);
    response.resume();
    await target.hang();
    await shutDown(served, server);
    await served.close();
  });

  // A route has no access to the connection, so only its server can drop a reader that has stopped.
  test.skipIf(name.includes('route'))('lets the server close while its reader has stopped', async () => {
    const target = new Target();
    const { served, server } = await opened(target);
    await target.flood();
    await shutDown(served, server);
    await served.close();
  });

  test('lets the process end by itself after SIGTERM', async () => {
    const program = new URL('open-responses-service.ts', import.meta.url).pathname;
    const child = spawn(
      process.execPath,
      ['--conditions=@quorate/source', '--import', 'tsx', program, name],
      {
        stdio: ['ignore', 'pipe', 'inherit'],
      },
    );
    onTestFinished(() => void child.kill('SIGKILL'));
    const [line] = (await once(child.stdout, 'data')) as [Buffer];
    const address = JSON.parse(String(line)) as Served & { port: number };
    const response = await clientOf(address.port, address).open();
    expect(response.statusCode).toBe(200);
    await once(
      response.on('error', () => undefined),
      'data',
    );
    child.kill('SIGTERM');
    await expect.poll(() => child.exitCode, { timeout: 30_000 }).toBe(0);
  });
});

describe.each(Object.entries(MEMBERS).filter(([name]) => !name.includes('route')))('%s', (_, serve) => {
  test('ends a stream that begins after the server has stopped listening', async () => {
    const served = await serve(new Target());
    const [arrived, mayAnswer] = [deferred(), deferred()];
    const { server, port } = await listen((request, response) => {
      arrived.resolve();
      void mayAnswer.promise.then(() => served.listener(request, response));
    });
    const reading = clientOf(port, served).open();
    await arrived.promise;
    const closed = shutDown(served, server);
    await expect.poll(() => server.listening).toBe(false);
    mayAnswer.resolve();
    await reading.then(
      (response) => response.on('error', () => undefined).resume(),
      () => undefined,
    );
    await closed;
    await served.close();
  });

  test('keeps the stream of a server that never listens, and is handed its connections', async () => {
    const target = new Target();
    const served = await serve(target);
    const server = createServer(served.listener);
    const front = createTcpServer((socket) => server.emit('connection', socket)).listen(0, '127.0.0.1');
    await once(front, 'listening');
    onTestFinished(() => void front.close());
    const response = await clientOf((front.address() as AddressInfo).port, served).open();
    let text = '';
    response.on('error', () => undefined).on('data', (chunk) => (text += String(chunk)));
    await target.change('later');
    await expect.poll(() => text).toContain('later');
    expect(response.complete).toBe(false);
    await served.close();
  });
});

test('a route that is closed answers a request that waits for the start, and starts nothing', async () => {
  const asked = deferred();
  const starting = sharedQuorate('starting', () => (asked.resolve(), new Promise<never>(() => undefined)));
  const route = starting.inspectorRoute({ token: TOKEN });
  const { port } = await listen(nodeListener(route));
  const answer = clientOf(port, { path: '/?overview', token: TOKEN }).open();
  await asked.promise;
  await route.close();
  expect((await answer).statusCode).toBe(503);

  let starts = 0;
  const unused = sharedQuorate('unused', () => (starts++, { db: new Database(':memory:') }));
  const closed = unused.inspectorRoute({ token: TOKEN });
  await closed.close();
  expect([(await closed(new Request('http://shop.test/'))).status, starts]).toEqual([503, 0]);
});
