import assert from 'node:assert/strict';
import type { DecisionLog } from '@quorate/atomic-commit';
import { createFileLog } from '@quorate/durable-log/file';
import { createKvClient, KvMachine } from '@quorate/replicated-log/kv';
import { openNode } from '../node.js';
import type { Site } from '../site.js';
import { ORDER, SERVERS, type Store } from '../store.js';

async function openDecisions(
  site: Site,
  kind: 'postgres' | 'mysql' | 'file' | 'log',
): Promise<{ decisions: DecisionLog; close?: () => Promise<void> }> {
  if (kind === 'file') {
    const { logDecisions } = await import('@quorate/atomic-commit/durable-log');
    const storage = createFileLog({ directory: site.folder, segmentBytes: 4_096 });
    return { decisions: logDecisions(storage), close: () => storage.close() };
  }
  if (kind === 'log') {
    const { replicatedDecisions } = await import('@quorate/atomic-commit/replicated-log');
    const { log, close } = await openNode(site, new KvMachine());
    return { decisions: replicatedDecisions(createKvClient(log)), close };
  }
  const { decisionSchema, sqlDecisions } = await import('@quorate/atomic-commit');
  return { decisions: sqlDecisions(await site.database(kind, decisionSchema)) };
}

const receipts = { orders: '9007199254740993', stock: '' };

/** A commit and an abort whose second phase is open, and a commit that is complete. */
const decisionLog = (kind: 'postgres' | 'mysql' | 'file' | 'log'): Store => ({
  name: `decisions-${kind}`,
  since: 2,
  async write(site) {
    const { decisions, close } = await openDecisions(site, kind);
    await decisions.decide({ id: 'shop/open', receipts }, 'commit');
    await decisions.decide({ id: 'shop/aborted', receipts: {} }, 'abort');
    await decisions.decide({ id: 'shop/complete', receipts }, 'commit');
    await decisions.complete(['shop/complete']);
    await close?.();
  },
  async read(site) {
    const { decisions, close } = await openDecisions(site, kind);
    site.atEnd(() => close?.());
    const unfinished = (await decisions.unfinished('shop/')).filter(({ id }) => id !== 'shop/aborted');
    assert.deepEqual(
      unfinished.map(({ id, receipts }) => [id, { ...receipts }]),
      [['shop/open', receipts]],
    );
    assert.equal(await decisions.decide({ id: 'shop/open', receipts }, 'abort'), 'commit');
    assert.equal(await decisions.decide({ id: 'shop/aborted', receipts }, 'commit'), 'abort');
  },
});

async function openOrderedLog(site: Site) {
  const kit = await import('@quorate/atomic-commit/ordered-log');
  const machine = new kit.LogMachine();
  const { log, close } = await openNode(site, machine);
  const transactions = kit.createLogTransactions({ log });
  site.atEnd(() => transactions.close());
  const put = (key: string, value: unknown) =>
    transactions.transact((tx) => {
      tx.put(key, value);
      return Promise.resolve();
    });
  return { kit, machine, log, close, transactions, put };
}

/** Follows the log until the database has all of it, and returns the keys that were new to it. */
async function follow(
  site: Site,
  dialect: 'postgres' | 'mysql',
  { kit, machine }: Awaited<ReturnType<typeof openOrderedLog>>,
  index: number,
) {
  const keys: string[] = [];
  const follower = kit.followLog({
    machine,
    db: await site.database(dialect, kit.followerSchema),
    prefix: 'order/',
    apply: (_, changes) => Promise.resolve(void keys.push(...changes.map(({ key }) => key))),
  });
  await follower.reached(index);
  await follower.close();
  return keys;
}

/** An ordered log with a snapshot, and a database that follows it and is one transaction behind. */
const orderedLog = (dialect: 'postgres' | 'mysql'): Store => ({
  name: `ordered-log-${dialect}`,
  since: 2,
  async write(site) {
    const opened = await openOrderedLog(site);
    await opened.put('order/1', ORDER);
    await opened.put('order/2', 2);
    await opened.log.snapshot();
    await follow(site, dialect, opened, (await opened.put('order/2', undefined)).index);
    await opened.put('order/3', 3);
    await opened.close();
  },
  async read(site) {
    const opened = await openOrderedLog(site);
    const { result } = await opened.transactions.transact((tx) => tx.list('order/'));
    assert.deepEqual(result, [
      ['order/1', ORDER],
      ['order/3', 3],
    ]);
    const { index } = await opened.put('order/4', 4);
    assert.deepEqual((await follow(site, dialect, opened, index)).sort(), ['3', '4']);
  },
});

export const commitStores: Store[] = [
  ...([...SERVERS, 'file', 'log'] as const).map(decisionLog),
  ...SERVERS.map(orderedLog),
];
