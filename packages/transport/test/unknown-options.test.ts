import {
  createMemoryNetwork,
  createTransport,
  namespace,
  receiveBlobs,
  sendBlob,
  type Transport,
  withFaults,
} from '@quorate/transport';
import { createTcpLink } from '@quorate/transport/tcp';
import { expect, it } from 'vitest';

const refusalOf = (option: string) => ({ code: 'INVALID_OPTION', option });
const BODY = Uint8Array.of(1);

it.each<[string, (inner: Transport) => Transport]>([
  ['a transport', (inner) => inner],
  ['a namespace', (inner) => namespace(inner, 'shop/')],
  ['a transport with faults', (inner) => withFaults(inner, {}, 1)],
])('%s rejects a call with an unknown option, and stays as it was', async (_, wrap) => {
  const network = createMemoryNetwork();
  await using one = createTransport(network.link('a'));
  await using other = createTransport(network.link('b'));
  const [a, b] = [wrap(one), wrap(other)];
  const wrong: object = { singal: AbortSignal.abort() };
  await expect(a.start(wrong)).rejects.toMatchObject(refusalOf('Transport.start.singal'));
  await Promise.all([a.start(), b.start()]);
  let calls = 0;
  b.respond('count', () => Uint8Array.of(++calls));
  const limit = { timeoutMs: 60_000 };
  await expect(a.request('b', 'count', BODY, { ...limit, ...wrong })).rejects.toThrow('did you mean signal?');
  await expect(a.close(wrong)).rejects.toMatchObject(refusalOf('Transport.close.singal'));
  expect([...(await a.request('b', 'count', BODY, limit))]).toEqual([1]);
});

it('refuses a misspelled setting of TLS, and a misspelled fault', () => {
  const tls = { ca: 'x', cert: 'x', key: 'x', verifyNodeID: () => false };
  expect(() => createTcpLink({ self: 'a', clusterId: 'shop', peers: {}, auth: { tls } })).toThrow(
    'auth.tls.verifyNodeID must be left out',
  );
  const transport = createTransport(createMemoryNetwork().link('a'));
  expect(() => withFaults(transport, { los: 1 } as object, 1)).toThrow('did you mean loss?');
});

it('takes a request or a blob for its signal', async () => {
  const network = createMemoryNetwork();
  await using a = createTransport(network.link('a'));
  await using b = createTransport(network.link('b'));
  await Promise.all([a.start(), b.start()]);
  b.respond('start', (request) => b.start(request).then(() => BODY));
  receiveBlobs(b, 'blob', async (blob) => {
    await b.start(blob);
    await Array.fromAsync(blob.chunks);
  });
  expect([...(await a.request('b', 'start', BODY, { timeoutMs: 60_000 }))]).toEqual([1]);
  await expect(sendBlob(a, 'b', 'blob', [BODY], { timeoutMs: 60_000 })).resolves.toBeDefined();
});
