// @tier slow
import { createPrivateKey } from 'node:crypto';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { afterEach, beforeAll, describe, expect, test } from 'vitest';
import { InvalidOptionError, type Runtime, systemRuntime } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { createTcpLink, type TcpLinkOptions, type TcpTlsOptions } from '@quorate/transport/tcp';
import { Authority, type Identity } from '@quorate/testing/certificates';
import { type Node, Nodes, SECRET } from './tcp-nodes.js';

const nodes = new Nodes();
let authority: Authority;
const identities: Record<string, Identity> = {};

beforeAll(async () => {
  authority = await Authority.create('the cluster');
  for (const name of ['a', 'b']) identities[name] = await authority.issue({ type: 'dns', value: name });
});
afterEach(() => nodes.close());

const tls = (identity: Identity | undefined, more: Partial<TcpTlsOptions> = {}): Partial<TcpLinkOptions> => ({
  auth: { tls: { ca: authority.pem, cert: '', key: '', ...identity, ...more } },
});
const node = (self: string, options: Partial<TcpLinkOptions> = {}): Promise<Node> =>
  nodes.start(self, { ...tls(identities[self]), ...options });

/** The real runtime, with a wall clock that starts at this time. */
function from(time: string): Runtime {
  const aheadMs = Date.parse(time) - systemRuntime.now();
  return { ...systemRuntime, now: () => systemRuntime.now() + aheadMs };
}

describe('the end of a certificate', () => {
  test('is announced once, makes the link degraded, and is cured by setTls', async () => {
    const virtual = createVirtualRuntime();
    const aheadMs = Date.parse('2020-12-01T00:00:00Z') - virtual.now();
    const errors: string[] = [];
    await using link = createTcpLink({
      self: 'a',
      clusterId: 'c',
      auth: { tls: { ca: authority.pem, ...(await authority.issueExpired({ type: 'dns', value: 'a' })) } },
      runtime: { ...virtual, now: () => virtual.now() + aheadMs },
      onError: ({ message }) => errors.push(message),
    });
    await link.start({ up() {}, down() {}, frame() {} });
    const DAY_MS = 86_400_000;
    await virtual.advance(16 * DAY_MS);
    expect(errors).toEqual([]);
    await virtual.advance(14 * DAY_MS);
    expect(errors).toEqual([expect.stringContaining('expires at 2021-01-01T00:00:00.000Z; renew it')]);
    expect(link.health?.()?.status).toBe('working');
    await virtual.advance(3 * DAY_MS);
    expect(errors.slice(1)).toEqual([expect.stringContaining('expired at 2021-01-01')]);
    expect(link.health?.()?.status).toBe('degraded');
    link.setTls({ ca: authority.pem, cert: '', key: '', ...identities['a'] });
    expect(link.health?.()?.status).toBe('working');
  });

  test('an expired or half-written certificate, or a path for the authority, is refused at the start and by setTls', async () => {
    const expired = { ca: authority.pem, ...(await authority.issueExpired({ type: 'dns', value: 'a' })) };
    const path = { cert: '', key: '', ...identities['a'], ca: 'certificates/ca.pem' };
    const a = await node('a');
    for (const [settings, problem] of [
      [expired, /auth\.tls\.cert.*expired at 2021/],
      [path, /auth\.tls\.ca.*not its path/],
      [{ ...path, ca: authority.pem.slice(0, 300) }, /auth\.tls\.ca.*certificate 1 is cut off/],
      [{ ...path, ca: `${authority.pem}\n${authority.pem.slice(0, 300)}` }, /certificate 2 is cut off/],
      [
        { ...path, ca: authority.pem, cert: `${path.cert}\n-----BEGIN CER` },
        /auth\.tls\.cert.*within a marker/,
      ],
    ] as const) {
      expect(() => createTcpLink({ self: 'a', clusterId: 'c', auth: { tls: settings } })).toThrow(problem);
      expect(() => a.link.setTls(settings)).toThrow(problem);
    }
    await node('b', { peers: { a: a.address } });
    await a.up('b');
  });

  test('a refusal is reported once, however often the link dials', async () => {
    const a = await node('a');
    const errors: string[] = [];
    const b = await nodes.start('b', {
      ...tls(identities['a']),
      peers: { a: a.address },
      onError: ({ message }) => errors.push(message),
    });
    await b.until(() => b.refusals.length >= 5);
    expect(errors).toEqual([expect.stringContaining('the certificate is not one of "b"')]);
    expect(a.link.health?.()?.status).toBe('working');
  });
});

describe('mutual TLS', () => {
  test('two nodes with certificates of the authority have a session, and large frames travel', async () => {
    const a = await node('a');
    const b = await node('b', { peers: { a: a.address } });
    await a.up('b');
    await b.up('a');
    expect(a.link.capabilities.identity).toBe('mtls');
    const text = 'x'.repeat(1_000_000);
    a.link.send('b', Buffer.from(text));
    b.link.send('a', Buffer.from('small'));
    expect((await b.next()).text === text).toBe(true);
    expect((await a.next()).text).toBe('small');
    await a.link.close(1_000);
    await b.down('a');
    expect(b.log).toEqual(['up a 1', 'down a left']);
  });

  test('an encrypted key works with its passphrase, and the error for another does not repeat it', async () => {
    const key = createPrivateKey(identities['b']?.key ?? '').export({
      type: 'pkcs8',
      format: 'pem',
      cipher: 'aes-256-cbc',
      passphrase: 'sesame',
    });
    const a = await node('a');
    const start = (passphrase: string): Promise<Node> =>
      node('b', { ...tls(identities['b'], { key, passphrase }), peers: { a: a.address } });
    const refusal = await start('barley').catch((error: unknown) => error);
    expect(refusal).toBeInstanceOf(InvalidOptionError);
    expect(String(refusal)).not.toContain('barley');
    await start('sesame');
    await a.up('b');
  });

  test('nodes that dial each other at once share one session', async () => {
    const a = await node('a');
    const b = await node('b');
    a.link.setPeers({ b: b.address });
    b.link.setPeers({ a: a.address });
    await a.up('b');
    await b.up('a');
    a.link.send('b', Buffer.from('x'));
    await b.next();
    expect([a.log, b.log]).toEqual([['up b 1'], ['up a 1']]);
  });

  test('a certificate of another node is refused by the node that is dialled', async () => {
    const a = await node('a');
    const forger = await nodes.start('b', { ...tls(identities['a']), peers: { a: a.address } });
    expect(await forger.refused('unauthenticated')).toMatchObject({ by: 'peer' });
    expect(await a.refused('unauthenticated')).toMatchObject({ by: 'self', peer: 'b' });
    expect(a.log).toEqual([]);
  });

  test('a certificate of another node is refused by the node that dials', async () => {
    const impostor = await nodes.start('a', tls(identities['b']));
    const b = await node('b', { peers: { a: impostor.address } });
    expect(await b.refused('unauthenticated')).toMatchObject({
      by: 'self',
      peer: 'a',
      text: 'the certificate is not one of "a"',
    });
    expect(b.log).toEqual([]);
  });

  test.each([
    ['an expired certificate', 'CERT_HAS_EXPIRED', () => authority.issueExpired({ type: 'dns', value: 'b' })],
    [
      'a certificate of another authority',
      'UNABLE_TO_VERIFY_LEAF_SIGNATURE',
      async () => (await Authority.create('somebody else')).issue({ type: 'dns', value: 'b' }),
    ],
  ])('%s is refused by either end, and both say why', async (_, reason, issue) => {
    const identity = await issue();
    const a = await node('a');
    // Its own clock is years behind, so it takes its certificate for valid.
    const stranger = await nodes.start('b', {
      ...tls(identity),
      runtime: from('2020-06-01'),
      peers: { a: a.address },
    });
    const dialled = { text: `the certificate of the dialler was rejected: ${reason}` };
    expect(await a.refused('unauthenticated')).toMatchObject({ by: 'self', ...dialled });
    expect(await stranger.refused('unauthenticated')).toMatchObject({ by: 'peer', peer: 'a', ...dialled });
    stranger.link.setPeers({});
    const c = await nodes.start('c', { ...tls(identities['a']), peers: { b: stranger.address } });
    const answered = { text: `the certificate of the acceptor was rejected: ${reason}` };
    expect(await c.refused('unauthenticated')).toMatchObject({ by: 'self', peer: 'b', ...answered });
    await stranger.until(() => stranger.refusals.some(({ text }) => text === answered.text));
    expect([a.log, c.log, stranger.log]).toEqual([[], [], []]);
  });

  test('a node without TLS is refused, whoever dials', async () => {
    const a = await node('a');
    const plain = await nodes.start('b', { auth: { secret: SECRET }, peers: { a: a.address } });
    await a.refused('unauthenticated');
    await plain.refused('protocol');
    const b = await node('b', { peers: { a: plain.address } });
    await b.unreachable('a');
    await plain.refused('protocol');
    expect([a.log, b.log, plain.log]).toEqual([[], [], []]);
  });

  test('strangers who never speak TLS cannot have more than 256 connections, and do not keep nodes out', async () => {
    const a = await node('a', { handshakeTimeoutMs: 60_000 });
    const [host = '', port] = a.address.split(':');
    const dial = async (): Promise<Socket> => {
      const socket = connect({ host, port: Number(port) });
      socket.on('error', () => {});
      await once(socket, 'connect');
      return socket;
    };
    const oldest = await dial();
    const silent = [oldest];
    while (silent.length < 256) silent.push(await dial());
    const first = once(oldest.resume(), 'close');
    const b = await node('b', { peers: { a: a.address } });
    await b.up('a');
    await first;
    expect(silent.filter(({ destroyed }) => destroyed)).toHaveLength(1);
    for (const socket of silent) socket.destroy();
  });

  test('a certificate may name the node by a URI, and verifyNodeId decides otherwise', async () => {
    const uri = await authority.issue({ type: 'url', value: 'urn:node:a' });
    const a = await nodes.start('urn:node:a', tls(uri));
    const seen: string[][] = [];
    const b = await nodes.start('other', {
      ...tls(await authority.issue({ type: 'dns', value: 'b' }, { type: 'url', value: 'spiffe://prod/b' }), {
        verifyNodeId: (names, claimed) => {
          seen.push([...names, claimed]);
          return true;
        },
      }),
      peers: { 'urn:node:a': a.address },
    });
    expect(await a.refused('unauthenticated')).toMatchObject({ peer: 'other' });
    await b.refused('unauthenticated');
    await a.close();
    const c = await nodes.start(
      'urn:node:a',
      tls(uri, { verifyNodeId: (names) => names.includes('URI:spiffe://prod/b') }),
    );
    b.link.setPeers({ 'urn:node:a': c.address });
    await b.up('urn:node:a');
    expect(seen).toContainEqual(['URI:urn:node:a', 'urn:node:a']);
  });

  test('a verifyNodeId that throws refuses that connection, and does no harm; setTls replaces it', async () => {
    const doubtful = (): boolean => {
      throw new Error('cannot decide');
    };
    const a = await nodes.start('a', tls(identities['a'], { verifyNodeId: doubtful }));
    const b = await node('b', { peers: { a: a.address } });
    await a.refused('unauthenticated');
    await b.refused('unauthenticated');
    a.link.setTls({ ca: authority.pem, cert: '', key: '', ...identities['a'] });
    await b.up('a');
  });

  test('a renewed certificate serves the next connections, and those that exist stay', async () => {
    const a = await node('a');
    const b = await node('b', { peers: { a: a.address } });
    await b.up('a');
    const renewed = await Authority.create('the new authority');
    const both = [authority.pem, renewed.pem];
    a.link.setTls({ ca: both, ...(await renewed.issue({ type: 'dns', value: 'a' })) });
    b.link.setTls({ ca: [renewed.pem], ...(await authority.issue({ type: 'dns', value: 'b' })) });
    expect(b.log).toEqual(['up a 1']);
    b.link.setPeers({});
    b.link.setPeers({ a: a.address });
    await b.up('a');
    expect(b.log).toEqual(['up a 1', 'down a left', 'up a 2']);
  });

  test('what OpenSSL does not take throws at construction, and shows no key', () => {
    const make = (auth: TcpLinkOptions['auth']): (() => unknown) => {
      return () => createTcpLink({ self: 'a', clusterId: 'c', auth });
    };
    const { cert = '', key = '' } = identities['a'] ?? {};
    expect(make({ tls: { ca: 'nonsense', cert: 'nonsense', key: 'nonsense' } })).toThrow(InvalidOptionError);
    const other = identities['b']?.key ?? '';
    expect(make({ tls: { ca: authority.pem, cert, key: other } })).toThrow(/auth\.tls.*mismatch/);
    expect(make({ tls: { ca: [], cert, key } })).toThrow(/auth\.tls\.ca/);
    expect(make({ tls: { ca: authority.pem, cert, key: '' } })).toThrow(/auth\.tls\.key/);
    expect(() =>
      createTcpLink({ self: 'a', clusterId: 'c', auth: 'none' }).setTls({ ca: cert, cert, key }),
    ).toThrow(InvalidOptionError);
  });
});
