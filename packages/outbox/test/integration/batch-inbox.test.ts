import { createBatchInbox, createInbox, type KeyGap } from '@quorate/outbox';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { type AnyOutboxDatabase, outboxDatabaseOn } from './support.js';

describe.each(['postgres', 'mysql', 'sqlite'] as const)('an inbox for batches on %s', (dialect) => {
  let opened: AnyOutboxDatabase;
  const batches = createBatchInbox({ consumer: 'mailer' });
  const single = createInbox({ consumer: 'mailer' });
  const nothing = (): void => undefined;

  beforeAll(async () => {
    opened = await outboxDatabaseOn(dialect, 1);
  });
  afterAll(() => opened[Symbol.asyncDispose]());

  it('marks a whole batch in one statement', async () => {
    const ids = Array.from({ length: 500 }, (_, n) => `many-${n}`);
    await opened.db.transaction(async (tx) => {
      const query = vi.spyOn(tx, 'query');
      expect(await batches.once(tx, ids, nothing)).toEqual(ids);
      expect(query.mock.calls.filter(([text]) => JSON.stringify(text).includes('inbox_'))).toHaveLength(1);
    });
  });

  it('leaves out what a batch or a single message has taken, and copies within the batch', async () => {
    const { db } = opened;
    await single.transaction(db, 'b', nothing);
    const work = vi.fn();
    expect(await batches.transaction(db, ['é', 'b', 'a', 'é', 'A'], work)).toEqual(['é', 'a', 'A']);
    expect(await batches.transaction(db, ['a', 'b'], work)).toEqual([]);
    expect(work.mock.calls.map(([, fresh]) => fresh as unknown)).toEqual([['é', 'a', 'A']]);
    expect(await single.transaction(db, 'é', nothing)).toMatchObject({ outcome: 'duplicate' });
  });

  it('undoes the marks when the work throws, also if the caller commits', async () => {
    await opened.db.transaction(async (tx) => {
      const failing = batches.once(tx, ['x', 'y'], () => Promise.reject(new Error('no')));
      await expect(failing).rejects.toThrow('no');
    });
    expect(await batches.transaction(opened.db, ['x', 'y'], nothing)).toEqual(['x', 'y']);
  });

  it('notices gaps within and between batches', async () => {
    const gaps: KeyGap[] = [];
    const inbox = createBatchInbox({ consumer: 'counter', onGap: (gap) => gaps.push(gap) });
    const numbered = (n: number) => ({
      id: `n${n}`,
      topic: 't',
      key: 'k',
      headers: { 'key-sequence': `s:${n}` },
    });
    for (const numbers of [[1, 2, 4], [5], [8]])
      await inbox.transaction(opened.db, numbers.map(numbered), nothing);
    expect(gaps.map(({ expected, received }) => [expected, received])).toEqual([
      [3, 4],
      [6, 8],
    ]);
  });
});
