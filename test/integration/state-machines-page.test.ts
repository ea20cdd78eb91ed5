// @tier slow
// The machine that docs/replicated-log/state-machines.md prints for snapshots in chunks, under writes and on real files.
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { pathToFileURL } from 'node:url';
import { createFileLog } from '@quorate/durable-log/file';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { founding, joining, startNode, type StateMachine } from '@quorate/replicated-log';
import { createMemoryNetwork, createTransport, toJson } from '@quorate/transport';
import { afterAll, expect, it } from 'vitest';
import { snippetsOf, toModule } from '../../scripts/snippets.mjs';
import { bundle } from '../bundle.js';

type Machine = StateMachine<number, string, number>;

const root = join(import.meta.dirname, '../..');
// Below the root, so that modules resolve as they do for the workspace.
const modules = mkdtempSync(join(root, 'node_modules', '.state-machines-'));
const disks = mkdtempSync(join(tmpdir(), 'quorate-accounts-'));
afterAll(() => {
  for (const folder of [modules, disks]) rmSync(folder, { recursive: true, force: true });
});

const page = readFileSync(join(root, 'docs/replicated-log/state-machines.md'), 'utf8');
const printed = snippetsOf(page).find(({ code }) => code.includes('class Accounts'))?.code ?? '';
const file = join(modules, 'accounts.mjs');
await bundle(toModule(`${printed}\nexport { Accounts };`), file);
const { Accounts } = (await import(pathToFileURL(file).href)) as { Accounts: new () => Machine };

it('a restarted node and a new one have each deposit once, although deposits went on between the chunks', async () => {
  const network = createMemoryNetwork();
  const start = async (id: string, stateMachine: Machine) => {
    const transport = createTransport(network.link(id));
    const membership = id === 'a' ? founding(['a']) : joining();
    const node = await startNode({
      core: (recovered, seed) => createRaft({ id, membership, recovered, seed }),
      codec: raftCodec({ group: 'bank' }),
      transport,
      storage: createFileLog({ directory: join(disks, id) }),
      stateMachine,
      keepEntries: 0,
      timeoutMs: 120_000,
    });
    await transport.start();
    return { node, stop: () => node.close().then(() => transport.close()) };
  };
  const machine = new Accounts();
  const first = await start('a', machine);
  const accounts = Array.from({ length: 200 }, (_, at) => `${'€'.repeat(1_000)} ${String(at)}`);
  let deposits = 0;
  const depositEverywhere = async (): Promise<void> => {
    await Promise.all(accounts.map((account) => first.node.propose(toJson([account, 1]))));
    deposits++;
  };
  const snapshot = machine.snapshot.bind(machine);
  machine.snapshot = async function* underWrites() {
    for await (const chunk of snapshot()) {
      yield chunk;
      await depositEverywhere();
    }
  };
  await depositEverywhere();
  await first.node.snapshot();
  // The log is compacted, so the new node gets the snapshot.
  const b = await start('b', new Accounts());
  await first.node.changeMembership({ voters: ['a'], learners: ['b'] });
  await b.node.read('', { atLeast: first.node.status().commit });
  await first.stop();
  expect(deposits).toBeGreaterThan(3);

  const a = await start('a', new Accounts());
  try {
    await a.node.read('', 'linearizable');
    const level = { atLeast: a.node.status().commit };
    for (const { node } of [a, b]) {
      const balances = await Promise.all(accounts.map((account) => node.read(account, level)));
      expect(new Set(balances)).toEqual(new Set([deposits]));
    }
    expect(b.node.status().first).toBeGreaterThan(accounts.length);
  } finally {
    await Promise.all([a.stop(), b.stop()]);
  }
});

it('restores from chunks of single bytes', async () => {
  const [from, to] = [new Accounts(), new Accounts()];
  const accounts = ['Zoë', 'two\nlines', '🏦'];
  from.apply(
    accounts.map((account, at) => ({ index: at + 1, term: 1, timeMs: 0, data: toJson([account, 7]) })),
  );
  await to.restore(Readable.from([...(await buffer(from.snapshot()))].map((byte) => Uint8Array.of(byte))));
  expect(accounts.map((account) => to.query(account))).toEqual([7, 7, 7]);
});
