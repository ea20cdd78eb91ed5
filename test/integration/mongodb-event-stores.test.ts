// @tier slow
import { afterAll } from 'vitest';
import { describeStores } from '../../packages/outbox/test/stores/kit.js';
import { type TestDatabase, testDatabase } from '../../packages/mongodb/test/integration/server.js';

let opened: TestDatabase | undefined;
afterAll(() => opened?.[Symbol.asyncDispose]());

describeStores('MongoDB', async () => {
  const { db, database } = (opened ??= await testDatabase({}, { timeoutMs: 50_000 }));
  const notes = await db.createCollection<{ words: string }>('notes');
  for (const collection of await db.collections())
    if (collection.collectionName !== 'quorate_migrations') await collection.deleteMany();
  return {
    db: database,
    note: (session, words) => notes.insertOne({ words }, { session: session as never }),
    notes: async () => (await notes.find().toArray()).map(({ words }) => words).sort(),
  };
});
