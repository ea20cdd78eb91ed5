import { fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { describeError, sleep, systemRuntime } from '@quorate/runtime';
import { claimPorts, compiled, isolated, TWO_PHASE } from '@quorate/testing';
import { type Bank, type BankUrls, createBank, moneyIn, openBank, TOTAL } from '../src/bank.ts';
import type { Place } from '../src/place.ts';
import { protocols, type Transfers } from '../src/protocol.ts';
import { audit, createWorkerUser, workersDisconnected } from './audit.ts';
import type { WorkerTask } from './worker.ts';

const WORKERS = 3;
const USAGE = `npm start -w @quorate/example-bank-transfer -- --protocol ${Object.keys(protocols).join('|')} [--rounds 4] [--seconds 3]`;

/** The sums that a reader saw while it looked all the time. */
interface Views {
  looks: number;
  /** Sums that were not all the money: one account had changed and the other not yet. */
  torn: number;
}

process.exitCode = await main().catch((error: unknown) => {
  console.error(`${describeError(error)}\n\nusage: ${USAGE}`);
  return 2;
});

async function main(): Promise<number> {
  const { values } = parseArgs({
    options: {
      protocol: { type: 'string', default: '2pc' },
      rounds: { type: 'string', default: '4' },
      seconds: { type: 'string', default: '3' },
    },
  });
  const protocol = Object.hasOwn(protocols, values.protocol) ? protocols[values.protocol] : undefined;
  const [rounds, seconds] = [Number(values.rounds), Number(values.seconds)];
  if (protocol === undefined) throw new Error(`there is no protocol ${values.protocol}`);
  if (!(rounds >= 1 && seconds > 0)) throw new Error('rounds and seconds must be numbers above zero');

  console.log('Starting PostgreSQL and MariaDB…');
  await using left = await isolated('postgres', { settings: TWO_PHASE });
  await using right = await isolated('mysql');
  const servers: BankUrls = { postgres: left.url, mysql: right.url };
  const bank = openBank(servers);
  await createBank(bank);
  const urls = await createWorkerUser(bank, servers);
  const directory = await mkdtemp(join(tmpdir(), 'bank-transfer-'));
  const names = ['main', ...Array.from({ length: WORKERS }, (_, index) => `worker-${String(index)}`)];
  const ports = await claimPorts(
    2000,
    names.map((_, index) => index + 1),
  );
  const peers = Object.fromEntries(names.map((name, index) => [name, `127.0.0.1:${String(ports[index])}`]));
  const placeOf = (self: string): Place => ({ self, peers, directory });
  const transfers = await protocol(bank, placeOf('main'));
  const tasks = names.slice(1).map((name) => ({ urls, protocol: values.protocol, place: placeOf(name) }));

  let faults = 0;
  for (let round = 1; round <= rounds; round++) {
    const looking = new AbortController();
    const plain = look(() => readBoth(bank), looking.signal);
    const locked = transfers.look === undefined ? undefined : look(transfers.look, looking.signal);
    const kills = await killWorkers(tasks, seconds * 1000);
    looking.abort();
    const views = { plain: await plain, locked: await locked };
    faults += await report(round, kills, views, bank, transfers);
  }
  await transfers.close();
  await bank.close();
  await rm(directory, { recursive: true });
  console.log(faults === 0 ? '\nNo money was lost or made.' : `\n${String(faults)} faults`);
  return faults === 0 ? 0 : 1;
}

/** Ends what the dead left behind, checks the books, and returns the number of faults. */
async function report(
  round: number,
  kills: number,
  views: { readonly plain: Views; readonly locked: Views | undefined },
  bank: Bank,
  transfers: Transfers,
): Promise<number> {
  const started = systemRuntime.monotonic();
  await workersDisconnected(bank);
  await transfers.settle();
  const settledMs = systemRuntime.monotonic() - started;
  const { money, transfers: count, faults } = await audit(bank);
  const { plain, locked } = views;
  console.log(
    `\nRound ${String(round)}: ${String(kills)} processes killed, ${String(count)} transfers so far\n` +
      `  the books: ${String(money)} of ${String(TOTAL)}, settled after ${settledMs.toFixed(0)} ms\n` +
      `  a reader: ${String(plain.torn)} of ${String(plain.looks)} sums were torn` +
      (locked === undefined
        ? ''
        : `\n  a reader who asks the protocol: ${String(locked.torn)} of ${String(locked.looks)}`),
  );
  if (count === 0) faults.push('no transfer took effect');
  for (const fault of faults) console.log(`  FAULT: ${fault}`);
  // A reader who asks the protocol must never see half a transfer.
  return faults.length + (locked?.torn ?? 0);
}

/** Runs workers and kills them with SIGKILL, again and again, at moments that chance picks. Returns how many died. */
async function killWorkers(tasks: readonly WorkerTask[], forMs: number): Promise<number> {
  const program = await compiled(join(import.meta.dirname, 'worker.ts'));
  const end = systemRuntime.monotonic() + forMs;
  const liveAndDie = async (task: WorkerTask): Promise<number> => {
    for (let deaths = 1; ; deaths++) {
      const worker = fork(program, [JSON.stringify(task)], { execArgv: [] });
      const exit = once(worker, 'exit');
      // Its first transfer is through.
      await Promise.race([once(worker, 'message'), exit]);
      await sleep(systemRuntime, systemRuntime.random() * 600);
      worker.kill('SIGKILL');
      await exit;
      if (systemRuntime.monotonic() >= end) return deaths;
    }
  };
  const deaths = await Promise.all(tasks.map(liveAndDie));
  return deaths.reduce((sum, one) => sum + one, 0);
}

/** Looks at the money all the time until `signal` aborts. */
async function look(read: () => Promise<number>, signal: AbortSignal): Promise<Views> {
  const views = { looks: 0, torn: 0 };
  while (!signal.aborted) {
    try {
      const money = await read();
      views.looks++;
      if (money !== TOTAL) views.torn++;
    } catch {
      // Such a reader may run out of time behind a transfer whose process was killed.
    }
    await sleep(systemRuntime, 5);
  }
  return views;
}

async function readBoth({ postgres, mysql }: Bank): Promise<number> {
  const [left, right] = await Promise.all([moneyIn(postgres), moneyIn(mysql)]);
  return left + right;
}
