import type { SqlTransaction } from '@quorate/sql';
import { BranchRefused } from '@quorate/tcc-saga';

/** Books one side of a transfer, unless it overdraws the account. */
export async function book(tx: SqlTransaction, id: string, amount: number): Promise<void> {
  const balance = `balance + ${String(amount)}`;
  const { rowCount } = await tx.query(
    `update account set balance = ${balance} where id = 1 and ${balance} >= 0`,
  );
  if (rowCount === 0) throw new BranchRefused('not enough money');
  await tx.query(`insert into transfer values ('${id}', ${String(amount)})`);
}

/** Undoes the withdrawal of `sum`. */
export async function refund(tx: SqlTransaction, id: string, sum: number): Promise<void> {
  await tx.query(`update account set balance = balance + ${String(sum)} where id = 1`);
  await tx.query(`delete from transfer where id = '${id}'`);
}

/** Books a deposit, but refuses large ones, so that some transfers have to be undone. */
export async function depositUpToLimit(tx: SqlTransaction, id: string, sum: number): Promise<void> {
  if (sum > 80) throw new BranchRefused('too much at once');
  await book(tx, id, sum);
}
