// A partitioned group of one, two and four processes, whose handlers wait 5 ms, four at a time. Kills make fewer of the four.
// `BROKERS=nats,redis` chooses some.
import { type ChildProcess, fork } from 'node:child_process';
import { cpus } from 'node:os';
import { join } from 'node:path';
import { queueSchema } from '@quorate/outbox-and-event-sync/postgres';
import { sleep, systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { compiled, isolated } from '@quorate/testing';
import { ask, readable, reportTable } from '@quorate/testing/bench';
import { LEASE_MS, OPEN } from './member-brokers.js';
import type { Answer } from './member-process.js';
import { db, pool, server as postgres } from './stage.js';

/** More than a process handles in a second. */
const PER_SECOND = 800;
/** Processes run for so long before they are measured, so that their code is compiled and their keys have moved. */
const WARM_SECONDS = 2;
const MEASURED_SECONDS = 2;
const SETTINGS = {
  redis: { appendonly: 'yes' },
  mqtt: { max_queued_messages: '0', set_tcp_nodelay: 'true' },
};

const sum = (values: readonly number[]): number => values.reduce((all, one) => all + one, 0);
const busyMs = (): number => sum(cpus().map(({ times }) => times.user + times.nice + times.sys + times.irq));

/** The processes of one broker. */
class Group {
  #published = 0;
  readonly #handled = new Map<ChildProcess, number>();

  constructor(
    readonly publisher: ChildProcess,
    public members: readonly ChildProcess[],
  ) {}

  tell(): Promise<Answer[]> {
    return Promise.all(
      this.members.map(async (member) => {
        const answer = await ask<Answer>(member, 'tell');
        this.#handled.set(member, answer.handled);
        return answer;
      }),
    );
  }

  /** Publishes until the members have work for so long. */
  async fill(seconds: number): Promise<void> {
    const backlog = seconds * PER_SECOND * this.members.length;
    for (; this.#published < sum([...this.#handled.values()]) + backlog; this.#published += 500) {
      await ask(this.publisher, { from: this.#published, count: 500 });
      await this.tell();
    }
  }

  /** Waits until each member works. */
  async settle(): Promise<void> {
    do {
      await this.fill(1);
      await this.tell();
      await sleep(systemRuntime, 200);
    } while ((await this.tell()).some(({ ids }) => ids.length === 0));
  }

  /** Counts messages and processor time while nothing is published. */
  async rate(warmSeconds: number): Promise<{ perSecond: number; cpuUs: number; busy: number }> {
    await this.settle();
    await this.fill(warmSeconds + MEASURED_SECONDS + 0.5);
    await sleep(systemRuntime, 1_000 * warmSeconds);
    const [before, begunMs, busyBefore] = [await this.tell(), systemRuntime.monotonic(), busyMs()];
    await sleep(systemRuntime, 1_000 * MEASURED_SECONDS);
    const after = await this.tell();
    const tookMs = systemRuntime.monotonic() - begunMs;
    const gained = (name: 'handled' | 'cpuUs'): number =>
      sum(after.map((one) => one[name])) - sum(before.map((one) => one[name]));
    return {
      perSecond: (1_000 * gained('handled')) / tookMs,
      cpuUs: gained('cpuUs') / gained('handled'),
      busy: (busyMs() - busyBefore) / tookMs / cpus().length,
    };
  }

  /** Kills a member, and returns the milliseconds until another has handled a message that it had in work. */
  async kill(at: number): Promise<number> {
    await this.settle();
    await this.fill(1);
    const victim = this.members[at];
    if (victim === undefined) throw new Error(`there is no member ${at}`);
    const [id = ''] = (await ask<Answer>(victim, 'hang')).ids;
    victim.kill('SIGKILL');
    const killedAtMs = systemRuntime.monotonic();
    this.members = this.members.toSpliced(at, 1);
    do await sleep(systemRuntime, 20);
    while (!(await this.tell()).some(({ ids }) => ids.includes(id)));
    return systemRuntime.monotonic() - killedAtMs;
  }
}

async function measure(
  publisher: ChildProcess,
  all: readonly ChildProcess[],
): Promise<Record<string, string>> {
  // The first is the one that passes on the keys, where one does.
  await Promise.all(all.slice(0, 1).map((member) => ask(member, 'join')));
  await Promise.all(all.slice(1).map((member) => ask(member, 'join')));
  const group = new Group(publisher, all);
  const four = await group.rate(WARM_SECONDS);
  const pauses = [await group.kill(3), await group.kill(0)];
  const two = await group.rate(0.5);
  pauses.push(await group.kill(1));
  const one = await group.rate(0.5);
  return {
    'one, per second': readable(one.perSecond),
    two: (two.perSecond / one.perSecond).toFixed(2),
    four: (four.perSecond / one.perSecond).toFixed(2),
    'four: µs of CPU a message': readable(four.cpuUs),
    'four: machine busy': `${Math.round(100 * four.busy)}%`,
    'longest pause, in leases': (Math.max(...pauses) / LEASE_MS).toFixed(2),
  };
}

await migrate(db, queueSchema);
const program = await compiled(join(import.meta.dirname, 'member-process.ts'));
const rows: Record<string, Record<string, string>> = {};
for (const name of Object.keys(OPEN) as (keyof typeof OPEN)[]) {
  if (process.env['BROKERS']?.split(',').includes(name) === false) continue;
  const settings = name === 'redis' || name === 'mqtt' ? SETTINGS[name] : {};
  await using server = name === 'postgres' ? undefined : await isolated(name, { settings });
  const start = (): ChildProcess => fork(program, [name, (server ?? postgres).url], { execArgv: [] });
  const [publisher, all] = [start(), Array.from({ length: 4 }, start)];
  try {
    rows[name] = await measure(publisher, all);
  } finally {
    for (const child of [publisher, ...all]) child.kill('SIGKILL');
  }
}
reportTable('A partitioned group of two and four processes, as multiples of the rate of one', rows);
await pool.end();
await postgres.stop();
