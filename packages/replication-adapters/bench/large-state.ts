// Measures a group of three with a million keys beside etcd: pauses, memory and a restart. `--keys 50000` measures fewer keys, and
// `--only quorate` one system. It reads /proc, so it needs Linux.
import { readFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { sleep, systemRuntime } from '@quorate/runtime';
import { endProcesses, etcdIsThere, reportTable } from '@quorate/testing/bench';
import { startEtcd } from './large-state/etcd.js';
import { type Group, KEYS_PER_WRITE, type Member, VALUE_BYTES } from './large-state/group.js';
import { startQuorate } from './large-state/quorate.js';

const WRITERS = 4;
const READ_EVERY_MS = 10;

const { values } = parseArgs({
  options: {
    keys: { type: 'string', default: '1000000' },
    only: { type: 'string', default: 'quorate,etcd' },
  },
});
const keys = Number(values.keys);
const only = values.only.split(',');

type Row = Record<string, string>;

const residentMiB = ({ process: { pid } }: Member): string =>
  (Number(/VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) / 1_024).toFixed(0);

/** Runs `work`, which resolves with the member that did it. */
async function measure(group: Group, work: () => Promise<Member>): Promise<Row> {
  await group.leader.pause?.();
  const [term, beganMs] = [await group.term(), systemRuntime.monotonic()];
  const member = await work();
  const ms = systemRuntime.monotonic() - beganMs;
  const pause = await member.pause?.();
  return {
    ms: ms.toFixed(0),
    'memory MiB': residentMiB(member),
    elections: String((await group.term()) - term),
    ...(pause && { 'longest pause ms': pause.ms.toFixed(0), 'in CPU time': pause.cpuMs.toFixed(0) }),
  };
}

/** Measures work at the leader, while a client reads a key there again and again. */
async function atLeader(group: Group, work: (leader: Member) => Promise<unknown>): Promise<Row> {
  const { leader } = group;
  const reads = { isOver: false, slowestMs: 0 };
  const read = async (): Promise<void> => {
    while (!reads.isOver) {
      const beganMs = systemRuntime.monotonic();
      await leader.read('stale');
      reads.slowestMs = Math.max(reads.slowestMs, systemRuntime.monotonic() - beganMs);
      await sleep(systemRuntime, READ_EVERY_MS);
    }
  };
  const measured = measure(group, () => work(leader).then(() => leader)).finally(() => (reads.isOver = true));
  const [row] = await Promise.all([measured, read()]);
  return { ...row, 'slowest read ms': reads.slowestMs.toFixed(0) };
}

/** Repeats a call that failed because of an election. The table counts the elections. */
async function repeated(call: () => Promise<unknown>, attempts = 10): Promise<unknown> {
  return attempts === 1 ? call() : call().catch(() => repeated(call, attempts - 1));
}

async function fill(leader: Member): Promise<void> {
  let next = 0;
  const writer = async (): Promise<void> => {
    while (next < keys) {
      const from = next;
      next += KEYS_PER_WRITE;
      await repeated(() => leader.write(from));
    }
  };
  await Promise.all(Array.from({ length: WRITERS }, writer));
}

async function rowsOf(group: Group, backupPath: string): Promise<Record<string, Row>> {
  const rows: Record<string, Row> = {};
  rows['writing all keys'] = await atLeader(group, fill);
  rows['a page of ten keys'] = await atLeader(group, (leader) => leader.page());
  const start = await group.killFollower();
  rows['a restart of a follower'] = await measure(group, async () => {
    const member = await start();
    await repeated(() => member.read('linearizable'));
    return member;
  });
  if (group.leader.snapshot !== undefined)
    rows['a snapshot'] = await atLeader(group, async (leader) => leader.snapshot?.());
  rows['a backup'] = await atLeader(group, (leader) => leader.backup(backupPath));
  return rows;
}

const folder = await mkdtemp(join(process.env['BENCH_DIRECTORY'] ?? '.', 'bench-large-state-'));
const end = (): Promise<void> => endProcesses().then(() => rm(folder, { recursive: true, force: true }));
for (const signal of ['SIGINT', 'SIGTERM'])
  process.once(signal, () => void end().then(() => process.exit(1)));
try {
  const rows: [what: string, system: string, row: Row][] = [];
  for (const [system, start] of Object.entries({ quorate: startQuorate, etcd: startEtcd })) {
    if (!only.includes(system)) continue;
    if (system === 'etcd' && !etcdIsThere()) {
      console.error('etcd is not there, and is left out: apt-get install etcd-server');
      continue;
    }
    const measured = await rowsOf(await start(folder), join(folder, `backup-${system}`));
    for (const [what, row] of Object.entries(measured)) rows.push([what, system, row]);
    await endProcesses();
  }
  const order = rows.map(([what]) => what);
  rows.sort(([one], [other]) => order.indexOf(one) - order.indexOf(other));
  reportTable(
    `Three processes with ${keys.toLocaleString('en')} keys of ${VALUE_BYTES} bytes, default options, one run`,
    Object.fromEntries(rows.map(([what, system, row]) => [`${what}, ${system}`, row])),
  );
} finally {
  await end();
}
