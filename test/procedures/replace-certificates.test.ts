// @tier night
import { Authority } from '@quorate/testing/certificates';
import { createTransport } from '@quorate/transport';
import { createTcpLink } from '@quorate/transport/tcp';
import { expect, it, onTestFinished } from 'vitest';
import { startProxy } from '../chaos/proxy.js';
import { audit, CLEAN } from './harness/ledger.js';
import { procedure } from './harness/page.js';
import { traffic, until } from './harness/traffic.js';

const page = procedure('docs/transport/tcp.md#renew-a-certificate');
procedure('docs/transport/tcp.md#change-the-authority');
const issue = (authority, name) => authority.issue({ type: 'dns', value: name });

async function startNode(name, authority) {
  const tls = { ca: authority.pem, ...(await issue(authority, name)) };
  const errors: string[] = [];
  const link = createTcpLink({
    self: name,
    clusterId: 'shop',
    listen: { port: 0 },
    auth: { tls },
    onError: (error) => errors.push(error.message),
  });
  const transport = createTransport(link);
  const effects: { key: string; n: number }[] = [];
  transport.respond('ping', ({ body }) => body);
  transport.respond('work', ({ from, body }) => {
    effects.push({ key: from, n: Number(Buffer.from(body).toString()) });
    return body;
  });
  await transport.start();
  const proxy = await startProxy(Number(link.address()?.port));
  onTestFinished(() => proxy[Symbol.asyncDispose]());
  return { name, tls, errors, link, transport, effects, proxy };
}

/** Three nodes, each of which keeps calling the next. */
async function cluster(authority) {
  const nodes = await Promise.all(['a', 'b', 'c'].map((name) => startNode(name, authority)));
  onTestFinished(async () => {
    await Promise.all(nodes.map(({ transport }) => transport.close()));
  });
  const peers = Object.fromEntries(nodes.map(({ name, proxy }) => [name, `127.0.0.1:${proxy.port}`]));
  let peerEvents = 0;
  for (const { link, transport } of nodes) {
    transport.onPeer(() => peerEvents++);
    link.setPeers(peers);
  }
  const callAll = (channel, n = 0) =>
    Promise.all(
      nodes.map(({ transport }, at) =>
        transport.request(nodes[(at + 1) % 3].name, channel, Buffer.from(String(n)), { timeoutMs: 30_000 }),
      ),
    );
  const connected = () => until('all connections', () => callAll('ping'));
  await connected();
  const requests = traffic((n) => callAll('work', n));

  return {
    nodes,
    /** Takes the page's step on one node, which must not end a connection. */
    setTls: async (node, changes) => {
      const before = peerEvents;
      await page.program('setTls', { scope: { link: node.link, ...node.tls, ...changes } });
      Object.assign(node.tls, changes);
      await requests.more(10);
      expect(peerEvents).toBe(before);
    },
    /** Ends all connections between two requests, so that the nodes must show their certificates again. */
    reconnect: async (meanwhile?) => {
      await requests.pause();
      for (const { proxy, link } of nodes) proxy.leadTo(link.address()?.port);
      await meanwhile?.();
      await connected();
      await requests.resume();
      await requests.more(5);
    },
    expectClean: async () => {
      await requests.stop();
      expect(requests.failed).toEqual([]);
      for (const { effects } of nodes) expect(audit(requests.accepted, effects)).toEqual(CLEAN);
    },
  };
}

it('connections stay up while certificates are renewed', async () => {
  const authority = await Authority.create('root');
  const { nodes, setTls, reconnect, expectClean } = await cluster(authority);

  // Mishap: a node is given the certificate of another. It keeps its own.
  await expect(setTls(nodes[0], await issue(authority, 'b'))).rejects.toThrow(/auth\.tls\.cert/);
  await reconnect();

  for (const node of nodes) await setTls(node, await issue(authority, node.name));
  await reconnect();
  await expectClean();
  expect(nodes.flatMap(({ errors }) => errors)).toEqual([]);
});

it('nodes can connect after each step of a change of the authority', async () => {
  const [older, newer] = [await Authority.create('old'), await Authority.create('new')];
  const { nodes, setTls, reconnect, expectClean } = await cluster(older);
  const [a, b, c] = nodes;
  const both = { ca: `${older.pem}\n${newer.pem}` };

  // Mishap: the first round misses a node, which shows only at the next connection.
  for (const node of [a, b]) await setTls(node, both);
  await setTls(a, await issue(newer, 'a'));
  expect(nodes.flatMap(({ errors }) => errors)).toEqual([]);
  await reconnect(async () => {
    await until('the refusal', () => [...a.errors, ...c.errors].join().includes('UNAUTHENTICATED'));
    await page.program('setTls', { scope: { link: c.link, ...Object.assign(c.tls, both) } });
  });

  for (const node of [b, c]) await setTls(node, await issue(newer, node.name)).then(() => reconnect());
  for (const node of nodes) await setTls(node, { ca: newer.pem }).then(() => reconnect());
  await expectClean();
});
