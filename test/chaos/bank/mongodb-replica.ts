// The program of a replica on MongoDB.
import { type ClientSession, MongoClient, ObjectId } from 'mongodb';
import { mongoBarrier, mongoDatabase } from 'quorate/mongodb';
import type { Books, Transaction } from './books.js';
import { runReplica } from './replica.js';

const sessionOf = (tx: Transaction): { session: ClientSession } => ({
  session: tx as unknown as ClientSession,
});

await runReplica(({ url }) => {
  const client = new MongoClient(url);
  const bank = client.db();
  const db = mongoDatabase(bank);
  /** `n` is the server's logical time, which orders the rows. */
  const insert: Books['insert'] = async (tx, table, $set) => {
    const update = { $set, $currentDate: { n: { $type: 'timestamp' } } } as const;
    await bank
      .collection(table)
      .updateOne({ _id: new ObjectId() }, update, { ...sessionOf(tx), upsert: true });
  };
  return {
    db: db as never,
    insert,
    async noteSent(tx, id, topic, account) {
      const counters = bank.collection<{ _id: number; seq: number }>('counter');
      const before = await counters.findOneAndUpdate(
        { _id: account },
        { $inc: { seq: 1 } },
        { ...sessionOf(tx), upsert: true },
      );
      await insert(tx, 'sent', { id, topic, account, seq: (before?.seq ?? 0) + 1 });
    },
    async addToBalance(tx, id, balance) {
      const accounts = bank.collection<{ _id: number; id: number; balance: number }>('account');
      await accounts.updateOne(
        { _id: id },
        { $set: { id }, $inc: { balance } },
        { ...sessionOf(tx), upsert: true },
      );
    },
    barrier: (tx, call, work) => mongoBarrier(db, sessionOf(tx).session, call, work),
    close: () => client.close(),
  };
});
