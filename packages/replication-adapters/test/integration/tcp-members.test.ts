// @tier slow
import { createMemoryLog } from '@quorate/durable-log';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { startNode } from '@quorate/replicated-log';
import { KvMachine } from '@quorate/replicated-log/kv';
import { memoryStore, type Replicated, replicate } from '@quorate/replication-adapters';
import { main } from '@quorate/replication-adapters/cli';
import { createTransport, type Transport } from '@quorate/transport';
import { createTcpLink, type TcpLinkOptions } from '@quorate/transport/tcp';
import { expect, it, onTestFinished, vi } from 'vitest';

type Mode = 'primary' | 'quorum' | 'consensus';

const FIRST = ['a', 'b', 'c'];
const SECRET = 'a secret of the test cluster';
const PATIENT = { timeout: 60_000, interval: 50 };
const quiet = { onError: () => undefined };

async function open(mode: Mode, transport: Transport) {
  const id = transport.self;
  const common = { ...quiet, transport, name: 'stock', timeoutMs: 30_000 };
  const join = !FIRST.includes(id);
  if (mode !== 'consensus') {
    const options = { ...common, members: FIRST, join, store: memoryStore() };
    const node: Replicated<number> = await replicate<number>({ ...options, mode: mode as 'quorum' });
    return { node, parts: [node] };
  }
  const membership = { voters: join ? [] : FIRST, learners: [] };
  const log = await startNode({
    ...quiet,
    core: (recovered, seed) => createRaft({ id, membership, recovered, seed }),
    codec: raftCodec({ group: 'kv' }),
    transport,
    storage: createMemoryLog(),
    stateMachine: new KvMachine(),
  });
  const node = await replicate<number>({ ...common, mode, log });
  return { node, parts: [node, log] };
}

/** Three members and the new nodes d and e. All five have the addresses of the three members only. */
async function startGroup(mode: Mode, newLinks: Partial<TcpLinkOptions> = {}) {
  const links = [...FIRST, 'd', 'e'].map((self) =>
    createTcpLink({
      ...quiet,
      self,
      clusterId: 'shop',
      listen: { port: 0 },
      auth: { secret: SECRET },
      ...(!FIRST.includes(self) && newLinks),
    }),
  );
  const transports = links.map((link) => createTransport(link));
  await Promise.all(transports.map((transport) => transport.start()));
  const peers = new Map(links.slice(0, 3).map((link) => [link.self, link.addresses?.get(link.self) ?? '']));
  for (const link of links) link.setPeers(peers);
  const opened = await Promise.all(
    transports.map(async (transport) => ({ transport, ...(await open(mode, transport)) })),
  );
  const at = (id: string) => opened.find(({ transport }) => transport.self === id) ?? expect.unreachable();
  const stop = async (id: string): Promise<void> => {
    for (const part of [...at(id).parts, at(id).transport]) await part.close({ drainMs: 0 });
    peers.delete(id);
    for (const link of links) link.setPeers(peers);
  };
  onTestFinished(async () => {
    await Promise.all(links.map(({ self }) => stop(self)));
  });
  await vi.waitFor(async () => {
    await at('a').node.write('apples', 12);
    for (const id of FIRST) expect(at(id).node.status().complete).toBe(true);
  }, PATIENT);
  const command = async (...args: string[]) => {
    const lines: string[] = [];
    const nodes = [...peers].map((entry) => entry.join('=')).join();
    const flags = ['--nodes', nodes, '--cluster', 'shop', '--secret', SECRET, '--group', 'stock'];
    const print = (line: string): void => void lines.push(line);
    const code = await main(['members', ...flags, ...args], { out: print, error: print });
    return { code, text: lines.join('\n') };
  };
  return { at, stop, command };
}

it.each(['primary', 'quorum', 'consensus'] as const)(
  'connects two new nodes that lack each other’s address, so that they outlive the last old member: %s',
  { timeout: 180_000 },
  async (mode) => {
    const { at, stop, command } = await startGroup(mode);
    // An election during the change makes the command fail, and it is safe to repeat.
    await vi.waitFor(async () => {
      expect(await command('--add', 'd,e', '--remove', 'b', '--json')).toMatchObject({ code: 0 });
    }, PATIENT);
    await stop('b');
    await vi.waitFor(() => {
      expect(at('d').transport.peers()).toContainEqual(expect.objectContaining({ id: 'e', up: true }));
    }, PATIENT);
    // Three of the four members are a majority only if d and e talk to each other.
    await stop('c');
    await vi.waitFor(() => at('d').node.write('apples', 13), PATIENT);
    expect((await at('e').node.read('apples', { level: 'newest' })).value).toBe(13);
    expect(JSON.parse((await command('--json')).text)).toMatchObject({ members: ['a', 'c', 'd', 'e'] });
  },
);

it.each(['quorum', 'consensus'] as const)(
  'refuses a change whose new nodes cannot reach each other: %s',
  { timeout: 180_000 },
  async (mode) => {
    const { at, command } = await startGroup(mode, { acceptUnknown: false });
    await vi.waitFor(async () => {
      expect(
        at('a')
          .transport.peers()
          .filter(({ id, up }) => up && 'de'.includes(id)),
      ).toHaveLength(2);
      const { code, text } = await command('--add', 'd,e');
      expect([code, text]).toEqual([1, expect.stringMatching(/CHANGE_REFUSED.*d cannot connect to e/)]);
    }, PATIENT);
    expect(at('a').node.status().members).toEqual(FIRST);
  },
);

it('says what is wrong with the flags of the command', { timeout: 120_000 }, async () => {
  const { command } = await startGroup('quorum');
  expect((await command('--group', 'other')).text).toMatch(/a does not run this group \(check --group\)/);
  expect((await command('--remove', 'x')).text).toMatch(/INVALID_OPTION.*one of the members: a, b, c/);
  expect((await command('--nodes', 'a')).text).toMatch(/--nodes must be a list/);
  expect((await command('--cert', 'client.pem')).text).toMatch(/TLS needs --ca, --cert and --key/);
});
