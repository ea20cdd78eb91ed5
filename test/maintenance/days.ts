// Takes all rows of a backend through its days together, so that they share each outage.
import { describeError, retry, sleep, systemRuntime } from '@quorate/runtime';
import { settleWithin } from '@quorate/runtime/internal';
import type { Instance } from '@quorate/testing';
import type { Row } from '../silence/row.js';
import type { Backend, Day } from './contract.js';
import { Copy } from './copy.js';

/** Past the 30 s after which a part calls itself stalled, and after which MongoDB's driver stops looking for a server. */
export const LONG_MS = 35_000;
const STARTING_AT_ONCE = 8;

/** Resolves with what it has shown, and rejects with the rule that the copy has broken. */
type Step = (copy: Copy) => Promise<string>;

/** The servers are stopped in order, and stay away. */
export function away(servers: readonly Instance[], cause: RegExp, ms = LONG_MS): Day {
  return {
    name: 'stopped',
    async run({ outlast }) {
      await Promise.all(servers.map((server) => server.shutDown()));
      await outlast(ms, { cause, isOutage: true });
      await Promise.all(servers.map((server) => server.restart()));
    },
  };
}

/** Each member is stopped in order and started again, and the next one follows when all work moves. */
export function inTurn(members: readonly Instance[], before?: (member: Instance) => Promise<unknown>): Day {
  return {
    name: 'restarted in turn',
    async run({ recover }) {
      for (const member of members) {
        await before?.(member);
        await member.shutDown();
        await sleep(systemRuntime, 5_000);
        await member.restart();
        await recover();
      }
    },
  };
}

/** Resolves with the broken rules. `print` gets each of them after its day, and at last a table of what the days have shown. */
export async function throughMaintenance(
  backend: Backend,
  rows: readonly Row[],
  print: (text: string) => void,
): Promise<string[]> {
  const cleanUps: (() => unknown)[] = [];
  const defer = (cleanUp: () => unknown) => void cleanUps.unshift(cleanUp);
  try {
    const { setups, days } = await backend.start(defer);
    const copies = (backend.rows ?? rows)
      .filter(backend.takes)
      .flatMap((row) => setups.map((setup) => new Copy(row, setup)));
    if (copies.length === 0) throw new Error(`no row runs on ${backend.name}`);

    const failures: string[] = [];
    async function each(day: string, step: Step, some = copies.filter(({ takesPart }) => takesPart)) {
      const broken = (await Promise.all(some.map((copy) => take(copy, day, step)))).flat();
      failures.push(...broken);
      broken.forEach((failure) => print(failure));
    }
    // On a busy machine a start can miss its deadline before any trouble.
    const start: Step = (copy) =>
      retry(systemRuntime, () => copy.start(defer), { attempts: 4 }).then(() => '');
    const waiting = copies.values();
    await Promise.all(
      Array.from({ length: STARTING_AT_ONCE }, async () => {
        for (const copy of waiting) await each('start', start, [copy]);
      }),
    );
    for (const copy of copies) copy.beginTraffic();
    await each('start', (copy) => copy.recover());

    for (const day of days) {
      print(`${backend.name}: ${day.name}`);
      const recover = () => each(day.name, (copy) => copy.recover());
      await day.run({
        recover,
        async outlast(ms, trouble) {
          await sleep(systemRuntime, ms);
          await each(day.name, (copy) => copy.admit(trouble));
        },
      });
      await recover();
    }
    print(`\n### ${backend.name}\n\n${tableOf(copies, days)}\n`);
    return failures;
  } finally {
    // A part that failed the test may hang here too.
    for (const cleanUp of cleanUps)
      await settleWithin(systemRuntime, 15_000, Promise.resolve().then(cleanUp));
  }
}

/** Notes what a step has shown, and resolves with the rule that the copy has broken, if any. */
async function take(copy: Copy, day: string, step: Step): Promise<string[]> {
  const note = (finding: string) =>
    copy.findings.set(day, [copy.findings.get(day), finding].filter(Boolean).join(', '));
  try {
    note(await step(copy));
    return [];
  } catch (error) {
    note('**failed**');
    return [`${copy.name}, ${copy.setup.name}, ${day}: ${describeError(error, 2_000)}`];
  }
}

function tableOf(copies: readonly Copy[], days: readonly Day[]): string {
  const head = ['part', 'client', ...days.map(({ name }) => name)];
  const lines = copies.map(({ name, setup, findings }) => [
    name,
    setup.name,
    ...days.map((day) => findings.get(day.name) ?? 'not run'),
  ]);
  return [head, head.map(() => '---'), ...lines].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}
