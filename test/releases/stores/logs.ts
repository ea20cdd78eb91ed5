import assert from 'node:assert/strict';
import { join } from 'node:path';
import type { Entry } from '@quorate/durable-log';
import { createFileLog } from '@quorate/durable-log/file';
import { createKvClient, KvMachine } from '@quorate/replicated-log/kv';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { openNode, type Protocol } from '../node.js';
import type { Site } from '../site.js';
import { hex, HOUR_MS, schemaOf, SERVERS, type Store, text } from '../store.js';

const entry = (index: number): Entry => ({
  index,
  term: index < 8 ? 1 : 3,
  kind: index === 8 ? 'noop' : 'command',
  // Enough to fill more than one segment, with bytes that are no UTF-8.
  data: Uint8Array.from({ length: 400 }, (_, at) => (at % 8 === 0 ? 255 - index : 0)),
  ...(index % 3 === 0 && { id: `proposal ${index}` }),
});
const entries = (from: number, to: number) =>
  Array.from({ length: to - from + 1 }, (_, at) => entry(from + at));
const plain = ({ index, term, kind, id, data }: Entry) => [index, term, kind, id, hex(data)];

async function openLog(site: Site, kind: 'file' | 'postgres' | 'mysql') {
  if (kind === 'file') return createFileLog({ directory: site.folder, segmentBytes: 4_096 });
  const kit = await import('@quorate/durable-log/sql');
  return kit.createSqlLog({
    database: await site.database(kind, schemaOf(kit, 'sqlLog', 'quorate_log')),
    name: 'golden',
  });
}

/** A log that was truncated and compacted, with a snapshot. One that is not closed is saved as a crash leaves it. */
const log = (kind: 'file' | 'postgres' | 'mysql', end: 'closed' | 'crashed' = 'closed'): Store => ({
  name: `log-${kind}${end === 'closed' ? '' : '-crashed'}`,
  async write(site) {
    const storage = await openLog(site, kind);
    await storage.load();
    for (const one of entries(1, 12)) await storage.write({ entries: [one] }, { sync: true });
    await storage.write({ truncateFrom: 11, entries: [], state: Buffer.from('voted') }, { sync: true });
    const staged = await storage.stageSnapshot({ index: 4, term: 1, membership: Buffer.from('members') }, [
      Buffer.from('state at 4'),
    ]);
    await staged.install();
    await storage.compact(4);
    if (end === 'closed') await storage.close();
    else site.atEnd(() => storage.close());
  },
  async read(site) {
    const storage = await openLog(site, kind);
    site.atEnd(() => storage.close());
    const { last, state } = await storage.load();
    assert.deepEqual([last, text(state)], [10, 'voted']);
    const snapshot = await storage.openSnapshot();
    const chunks: Uint8Array[] = [];
    for await (const chunk of snapshot?.chunks() ?? []) chunks.push(chunk);
    assert.deepEqual(
      [snapshot?.meta.index, text(snapshot?.meta.membership), text(Buffer.concat(chunks))],
      [4, 'members', 'state at 4'],
    );
    await storage.write({ entries: [entry(11)] }, { sync: true });
    assert.deepEqual((await storage.read(5, 12, 2 ** 20)).map(plain), entries(5, 11).map(plain));
  },
});

/** The hard state of a core, and a key-value store of which one half is in a snapshot and the other in the log. */
const node = (protocol: Protocol): Store<{ term: number; versions: number[]; expiresAtMs: number }> => ({
  name: `node-${protocol}`,
  since: protocol === 'raft' ? 1 : 2,
  async write(site) {
    const { log, close } = await openNode(site, new KvMachine(), { protocol });
    const kv = createKvClient(log);
    for (const key of ['kept', 'changed', 'deleted']) await kv.put(key, `${key} é`);
    await kv.put('expiring', 'x', { ttlMs: HOUR_MS });
    await log.openSession({ ttlMs: HOUR_MS });
    await log.snapshot();
    await kv.put('changed', 'again');
    await kv.delete('deleted');
    const versions = [(await kv.get('kept'))?.version, (await kv.get('changed'))?.version];
    const note = { term: log.status().term, versions, expiresAtMs: (await kv.get('expiring'))?.expiresAtMs };
    await close();
    return note;
  },
  async read(site, { term, versions, expiresAtMs }) {
    const { log, loadedTerm } = await openNode(site, new KvMachine(), { protocol });
    assert.ok(loadedTerm >= term && log.status().term > term, 'the term went back');
    const kv = createKvClient(log);
    await kv.put('new', 'x');
    const [kept, changed, deleted, expiring] = await Promise.all(
      ['kept', 'changed', 'deleted', 'expiring'].map((key) => kv.get(key)),
    );
    assert.deepEqual([text(kept?.value), text(changed?.value), deleted], ['kept é', 'again', undefined]);
    assert.deepEqual([kept?.version, changed?.version], versions);
    assert.equal(expiring?.expiresAtMs, expiresAtMs);
  },
});

async function decide(site: Site, value: string): Promise<string | undefined> {
  const { openDecisions } = await import('@quorate/paxos-core');
  const transport = createTransport(createMemoryNetwork().link('a'));
  const storage = createFileLog({ directory: join(site.folder, 'acceptor'), segmentBytes: 4_096 });
  const decisions = await openDecisions({ transport, storage, voters: ['a'] });
  await transport.start();
  const chosen = await decisions.decide('winner', Buffer.from(value));
  await transport.close();
  await decisions.close();
  return text(chosen);
}

const singleDecision: Store = {
  name: 'paxos-decision',
  since: 2,
  write: (site) => decide(site, 'earlier'),
  async read(site) {
    assert.equal(await decide(site, 'later'), 'earlier');
  },
};

export const logStores: Store[] = [
  log('file'),
  log('file', 'crashed'),
  ...SERVERS.map((dialect) => log(dialect)),
  node('raft'),
  node('paxos'),
  node('zab'),
  singleDecision,
];
