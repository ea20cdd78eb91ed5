// The program of one replica. It has no handler for uncaught errors or rejections: either one ends it, and fails the run.
import { seededRandom } from 'quorate/runtime';
import { type Bank, openBank } from './bank.js';
import type { Books } from './books.js';
import { runImporter } from './importer.js';
import { adjustableClock, sleep, tell, warn } from './process.js';
import type { Command, Settings } from './protocol.js';

const VAULT_EVERY_MS = 1_000;
const STATEMENT_EVERY_MS = 1_200;
const HEALTH_EVERY_MS = 500;
/** A server with this many open requests of one kind turns further ones away. */
const MAX_REQUESTS = 8;

const settings = JSON.parse(process.argv[2] ?? '') as Settings;
const random = seededRandom(settings.seed);
const setClock = adjustableClock();
const [resting, closing] = [new AbortController(), new AbortController()];
const orphaned = (): never => process.exit(1);

process.on('warning', (warning) => warn(warning));
process.on('message', (command: Command) => {
  if (command.kind === 'rest') resting.abort();
  else setClock(command.offsetMs);
});
process.once('SIGTERM', () => {
  resting.abort();
  closing.abort();
});
process.once('disconnect', orphaned);
if (!process.connected) orphaned();

/** Runs the bank until the process is asked to end. */
export async function runReplica(open: (settings: Settings) => Books): Promise<void> {
  const books = open(settings);
  if (settings.role === 'importer') return runImporter(books);
  const bank = await start(books);
  tell({ kind: 'ready' });
  await Promise.all([serve(bank), reportHealth(bank)]);
  await bank.q.close();
  await books.close();
  // Nothing may keep the process alive from here on.
  process.off('disconnect', orphaned).channel?.unref();
}

async function start(books: Books): Promise<Bank> {
  for (;;) {
    try {
      return await openBank(books, settings, random);
    } catch (error) {
      if (!settings.retriesStart) throw error;
      warn(error, 'a start failed: ');
      await sleep(1_000);
    }
  }
}

async function serve(bank: Bank): Promise<void> {
  if (settings.role !== 'worker')
    await Promise.all([
      requests(2_000 / settings.orders, () => bank.placeOrder()),
      requests(VAULT_EVERY_MS, () => bank.visitVault()),
      requests(STATEMENT_EVERY_MS, () => bank.askForStatement()),
    ]);
  tell({ kind: 'resting' });
}

/** Begins requests at random times until the replica rests, and waits for the last of them. */
async function requests(everyMs: number, request: () => Promise<void>): Promise<void> {
  const open = new Set<Promise<unknown>>();
  while (!resting.signal.aborted) {
    if (open.size < MAX_REQUESTS) {
      const answered: Promise<unknown> = request()
        .catch((error: unknown) => warn(error, 'a request failed: '))
        .finally(() => open.delete(answered));
      open.add(answered);
    }
    await sleep(random() * 2 * everyMs);
  }
  await Promise.all(open);
}

async function reportHealth(bank: Bank): Promise<void> {
  let last: string | undefined;
  while (!closing.signal.aborted) {
    const { status, lastError } = bank.q.health();
    const text = status === 'working' ? status : `${status}: ${lastError?.message ?? 'no error'}`;
    if (text !== last) tell({ kind: 'health', text });
    last = text;
    await sleep(HEALTH_EVERY_MS);
  }
}
