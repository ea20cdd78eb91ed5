// The program of a replica on MongoDB. Orders and accounts are documents of Mongoose.
import { type ClientSession, ObjectId } from 'mongodb';
import mongoose from 'mongoose';
import { mongoBarrier, mongoDatabase } from 'quorate/mongodb';
import type { Books, Transaction } from './books.js';
import { runReplica } from './replica.js';

const sessionOf = (tx: Transaction): { session: ClientSession } => ({
  session: tx as unknown as ClientSession,
});

await runReplica(({ url }) => {
  const connection = mongoose.createConnection(url, { autoCreate: false });
  const db = mongoDatabase(connection);
  const bank = db.db;
  const Order = connection.model(
    'Order',
    new mongoose.Schema({ id: String, kind: String, is_refused: Number, memo: String, isDraft: Boolean }),
    'orders',
  );
  const Account = connection.model(
    'Account',
    new mongoose.Schema({ _id: Number, id: Number, balance: Number }),
    'account',
  );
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
    async loadOrder(row) {
      const { _id } = await Order.create({ isDraft: true });
      const order = (await Order.findById(_id).orFail()).set({ ...row, isDraft: undefined });
      return (tx) => order.save(sessionOf(tx));
    },
    async addToBalance(tx, id, amount) {
      const account = (await Account.findById(id, null, sessionOf(tx))) ?? new Account({ _id: id, id });
      account.balance = (account.balance ?? 0) + amount;
      await account.save(sessionOf(tx));
    },
    barrier: (tx, call, work) => mongoBarrier(db, sessionOf(tx).session, call, work),
    close: () => connection.close(),
  };
});
