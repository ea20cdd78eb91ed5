import { sleep, systemRuntime } from '@quorate/runtime';
import { migrate, type SqlDatabase, type SqlTransaction, toSafeInteger } from '@quorate/sql';
import {
  barrierSchema,
  BranchRefused,
  type Participant,
  serveParticipant,
  transportHandler,
} from '@quorate/tcc-saga';
import { type Static, Type } from 'typebox';
import { paymentContract } from '../lib/contracts.ts';
import { Problem } from '../lib/http.ts';
import { ORDER_DEADLINE_MS } from '../lib/limits.ts';
import { runService } from '../lib/service.ts';
import { sql } from '../sql.ts';

/**
 * How the simulated bank behind an account behaves, as the test cards of a payment provider do:
 * - `blocked` refuses
 * - `silent` sets the money aside, and its answer never arrives in time
 * - `late` takes so long that the order is given up before it even begins
 */
const Bank = Type.Union([
  Type.Literal('normal'),
  Type.Literal('blocked'),
  Type.Literal('silent'),
  Type.Literal('late'),
]);
type Bank = Static<typeof Bank>;

interface Payment {
  readonly account: string;
  readonly amount: number;
}

/** Books money that came in. False when that reference was booked before: then nothing changes. */
function deposit(
  db: SqlDatabase,
  reference: string,
  { account, amount }: Payment,
  bank: Bank,
): Promise<boolean> {
  return db.transaction(async (tx) => {
    const { rowCount } = await tx.query(sql('payment-deposit'), [reference, account, amount, bank]);
    if (rowCount === 0) return false;
    await tx.query('update account set available = available + $2 where id = $1', [account, amount]);
    return true;
  });
}

async function bankOf(db: SqlDatabase | SqlTransaction, account: string): Promise<Bank | undefined> {
  const { rows } = await db.query<{ bank: Bank }>('select bank from account where id = $1', [account]);
  return rows[0]?.bank;
}

/** Sets the money aside, or refuses. */
async function freeze(tx: SqlTransaction, order: string, { account, amount }: Payment): Promise<void> {
  const bank = await bankOf(tx, account);
  if (bank === undefined) throw new BranchRefused(`UNKNOWN_ACCOUNT: there is no account ${account}`);
  if (bank === 'blocked') throw new BranchRefused(`CARD_BLOCKED: the bank of ${account} refuses`);
  const { rowCount } = await tx.query(sql('payment-freeze'), [order, account, amount]);
  if (rowCount === 0) throw new BranchRefused(`NO_FUNDS: ${account} does not have ${String(amount)} cents`);
}

/** Delays the tries of the test accounts `late` and `silent` beyond the order's deadline. A real service needs none of this. */
function withSlowBanks(db: SqlDatabase, perform: Participant<Payment>): Participant<Payment> {
  const stall = (): Promise<void> => sleep(systemRuntime, ORDER_DEADLINE_MS + 1_000, { keepAlive: false });
  return async (call) => {
    const bank = call.op === 'try' ? await bankOf(db, call.input.account) : 'normal';
    if (bank === 'late') await stall();
    try {
      return await perform(call);
    } finally {
      if (bank === 'silent') await stall();
    }
  };
}

await runService('payment', 'Accounts, what is frozen on them, and what was taken.', async (service) => {
  const { db, http, transport } = service;
  await migrate(db, {
    name: 'payment',
    migrations: [{ id: 1, name: 'accounts', sql: { postgres: sql('payment-schema') } }],
  });
  await migrate(db, barrierSchema);

  // Each operation commits with a row of the barrier, so it takes effect once however often it is called. `gid` is the order's id.
  const payments = serveParticipant(db, paymentContract, {
    // The transport has authenticated the caller.
    secret: false,
    try: (tx, { gid, input }) => freeze(tx, gid, input),
    confirm: (tx, { gid }) => tx.query(sql('payment-capture'), [gid]),
    cancel: (tx, { gid }) => tx.query(sql('payment-release'), [gid]),
  });
  transport.respond('checkout', transportHandler(withSlowBanks(db, payments.perform)));

  const Account = Type.Object({
    id: Type.String(),
    available: Type.Integer({ description: 'In cents' }),
    frozen: Type.Integer({ description: 'In cents; set aside for orders that are not decided yet' }),
    bank: Bank,
  });
  http.get(
    '/accounts',
    {
      schema: { summary: 'All accounts and what is on them', response: { 200: Type.Array(Account) } },
    },
    async () => {
      const text = 'select id, available, frozen, bank from account order by id';
      const { rows } = await db.query<{ id: string; available: string; frozen: string; bank: Bank }>(text);
      return rows.map((row) => ({
        ...row,
        available: toSafeInteger(row.available),
        frozen: toSafeInteger(row.frozen),
      }));
    },
  );

  const Deposit = Type.Object(
    {
      reference: Type.String({
        minLength: 1,
        maxLength: 255,
        description: 'Yours; a repeated one counts once',
      }),
      account: Type.String({ minLength: 1, maxLength: 255, description: 'Opened if it is new' }),
      amount: Type.Integer({ minimum: 1, maximum: 100_000_000_000, description: 'In cents' }),
      bank: Type.Optional(Bank),
    },
    { additionalProperties: false },
  );
  http.post(
    '/accounts/deposit',
    {
      schema: {
        summary: 'Pay money in',
        body: Deposit,
        response: { 200: Type.Object({ booked: Type.Boolean() }), 400: Problem },
      },
    },
    async ({ body: { reference, bank = 'normal', ...payment } }) => ({
      booked: await deposit(db, reference, payment, bank),
    }),
  );
});
