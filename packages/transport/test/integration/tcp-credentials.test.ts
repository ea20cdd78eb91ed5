import { afterEach, beforeAll, expect, test } from 'vitest';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { createTcpLink, type TcpTlsOptions } from '@quorate/transport/tcp';
import { Authority } from '@quorate/testing/certificates';
import { Nodes } from './tcp-nodes.js';

const DAY_MS = 86_400_000;
const nodes = new Nodes();
const name = (value: string) => ({ type: 'dns', value }) as const;
let root: Authority;

beforeAll(async () => {
  root = await Authority.create('root');
});
afterEach(() => nodes.close());

async function issued(by: Authority, id: string, ca = root.pem): Promise<TcpTlsOptions> {
  return { ca, ...(await by.issue(name(id))) };
}

async function chained(by: Authority, id: string): Promise<TcpTlsOptions> {
  const tls = await issued(by, id);
  return { ...tls, cert: `${String(tls.cert)}\n${by.pem}` };
}

test.each(['root', 'intermediate'])(
  'the end of the %s is announced, and makes the link degraded',
  async (which) => {
    const notAfter = new Date('2021-01-01T00:00:00Z');
    const short = await Authority.create('short', { notAfter, ...(which !== 'root' && { issuer: root }) });
    const virtual = createVirtualRuntime();
    const aheadMs = Date.parse('2020-12-01T00:00:00Z') - virtual.now();
    const errors: string[] = [];
    await using link = createTcpLink({
      self: 'a',
      clusterId: 'c',
      auth: { tls: await (which === 'root' ? issued(short, 'a', short.pem) : chained(short, 'a')) },
      runtime: { ...virtual, now: () => virtual.now() + aheadMs },
      onError: ({ message }) => errors.push(message),
    });
    await link.start({ up() {}, down() {}, frame() {} });
    await virtual.advance(16 * DAY_MS);
    expect(errors).toEqual([]);
    await virtual.advance(14 * DAY_MS);
    expect(errors).toEqual([expect.stringMatching(/the authority "CN=short" .* expires at 2021-01-01/)]);
    expect(link.health?.()?.status).toBe('working');
    await virtual.advance(3 * DAY_MS);
    expect(link.health?.()?.status).toBe('degraded');
    // An authority that this node's chain does not use may have expired.
    link.setTls(await issued(root, 'a', `${short.pem}\n${root.pem}`));
    expect([link.health?.()?.status, errors.length]).toEqual(['working', 2]);
  },
);

test.each<[string, RegExp, () => Promise<TcpTlsOptions>]>([
  [
    'of another authority',
    /CN=stranger.* is not in ca/,
    async () => issued(await Authority.create('stranger'), 'a'),
  ],
  [
    'of another authority with the same name',
    /is not in ca/,
    async () => issued(await Authority.create('root'), 'a'),
  ],
  [
    'without its intermediate',
    /intermediate certificate is missing/,
    async () => issued(await Authority.create('middle', { issuer: root }), 'a'),
  ],
  [
    'for servers only',
    /does not allow client use/,
    async () => ({ ca: root.pem, ...(await root.issueForServer(name('a'))) }),
  ],
  ['of another node', /is for \[DNS:c\]/, () => issued(root, 'c')],
])('setTls reports a certificate %s, which a peer then refuses', async (_, reason, make) => {
  const [good, bad] = [await issued(root, 'a'), await make()];
  const errors: string[] = [];
  const a = await nodes.start('a', { auth: { tls: good }, onError: ({ message }) => errors.push(message) });
  const strict = { ...bad, selfCheck: 'refuse' } as const;
  expect(() => createTcpLink({ self: 'a', clusterId: 'c', auth: { tls: strict } })).toThrow(
    /auth\.tls\.cert/,
  );
  expect(() => a.link.setTls(strict)).toThrow(/auth\.tls\.cert/);
  expect([a.link.health?.()?.status, errors]).toEqual(['working', []]);

  a.link.setTls(bad);
  expect([a.link.health?.()?.status, errors]).toEqual(['degraded', [expect.stringMatching(reason)]]);
  const b = await nodes.start('b', { auth: { tls: await issued(root, 'b') } });
  a.link.setPeers({ b: b.address });
  await b.refused('unauthenticated');

  a.link.setTls({
    ...(await chained(await Authority.create('middle', { issuer: root }), 'a')),
    selfCheck: 'refuse',
  });
  await a.up('b');
  expect(a.link.health?.()?.status).toBe('working');
});

test('a peer that accepts the certificate overrules the check', async () => {
  const other = await Authority.create('other');
  const a = await nodes.start('a', { auth: { tls: await issued(root, 'a') }, onError: () => undefined });
  a.link.setTls(await issued(other, 'a'));
  expect(a.link.health?.()?.status).toBe('degraded');
  await nodes.start('b', { auth: { tls: await issued(root, 'b', other.pem) }, peers: { a: a.address } });
  await a.up('b');
  expect(a.link.health?.()?.status).toBe('working');
});
