// A process that moves money back and forth until it is killed.
import { randomId, systemRuntime } from '@quorate/runtime';
import { endWithParent } from '@quorate/testing/child';
import { type BankUrls, openBank } from '../src/bank.ts';
import type { Place } from '../src/place.ts';
import { protocols } from '../src/protocol.ts';

/** The first argument of the process, as JSON. */
export interface WorkerTask {
  readonly urls: BankUrls;
  readonly protocol: string;
  readonly place: Place;
}

const { urls, protocol, place } = JSON.parse(process.argv[2] ?? '') as WorkerTask;
const transfers = await protocols[protocol]?.(openBank(urls), place);

async function moveMoney(): Promise<never> {
  // The first amount is small, so that even the shortest round has a transfer that is not refused.
  for (let amount = 1; ; amount = Math.floor(systemRuntime.random() * 199) - 99) {
    try {
      await transfers?.transfer(randomId(systemRuntime), amount === 0 ? 100 : amount);
      process.send?.('moved');
    } catch {
      // Refused, or in doubt: the audit looks at what is in the books.
    }
  }
}
endWithParent();
await Promise.all([moveMoney(), moveMoney(), moveMoney()]);
