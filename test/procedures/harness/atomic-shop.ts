// A shop that writes each order to two databases of one server by atomic commit.
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { decisionSchema } from '@quorate/atomic-commit';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { compiled, startPostgres, TWO_PHASE } from '@quorate/testing';
import { expect, onTestFinished } from 'vitest';
import { ledgerIn } from './ledger.js';
import { poolOf } from './servers.js';
import { openShop, type ShopAddresses } from './atomic-coordinator.js';

/** Starts the server, with a decision log in each of the databases `logs`. */
export async function shopSite(...logs: string[]) {
  const server = await startPostgres({ databases: ['orders', 'stock', ...logs], settings: TWO_PHASE });
  onTestFinished(() => server.stop());
  for (const log of logs) {
    const pool = poolOf(server.database(log));
    await migrate(pgDatabase(pool), decisionSchema);
    await pool.end();
  }
  const ledgers = [await ledgerIn(server.database('orders')), await ledgerIn(server.database('stock'))];
  const urlOf = (name: string, username = 'postgres') =>
    Object.assign(new URL(server.database(name)), { username }).href;
  const addresses = (log: string, login?: string): ShopAddresses => ({
    orders: urlOf('orders', login),
    stock: urlOf('stock', login),
    log: urlOf(log, login),
  });
  return {
    urlOf,

    /** One coordinator in this process. */
    start(log: string, login?: string) {
      const shop = openShop(addresses(log, login));
      onTestFinished(() => shop.stop());
      return shop;
    },

    /** Runs a coordinator that is killed when it has decided to commit order `n`. Both branches stay prepared. */
    async crash(n: number, log: string, login?: string): Promise<void> {
      const program = await compiled(join(import.meta.dirname, 'atomic-crash.fixture.ts'));
      const args = [program, JSON.stringify(addresses(log, login)), String(n)];
      await expect(promisify(execFile)(process.execPath, args)).rejects.toMatchObject({ signal: 'SIGKILL' });
    },

    /** Demands that both databases have each of these orders once, and no other. */
    async expectOrders(accepted: readonly number[]): Promise<void> {
      for (const ledger of ledgers) {
        await ledger.expectClean(accepted);
        expect(await ledger.effects()).toHaveLength(accepted.length);
      }
    },
  };
}
