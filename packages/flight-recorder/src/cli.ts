// The command `quorate-replay`.
import { readFile } from 'node:fs/promises';
import { createInterface } from 'node:readline';
import { inspect, parseArgs } from 'node:util';
import { replay, type ReplayStep } from '@quorate/flight-recorder';
import { describeError, integerOption } from '@quorate/runtime';
import { isMap } from '@quorate/runtime/internal';
import { oneLine, optionValue, printable, usageError } from '@quorate/runtime/internal/cli';

const USAGE = `usage: quorate-replay FILE [options]

Replays a flight recording. Prints the steps at which role, term or leader changed, and the last status.

  --from N   print every step from this one on, with its effects
  --to N     stop after this step
  --step     wait for Enter after each printed step
  --json     print only the last status, as JSON
  --help     print this`;

/** The command `quorate-replay`. Resolves with the exit code: 0, 1 if the file cannot be replayed, 2 for wrong arguments. */
export async function main(args: readonly string[]): Promise<number> {
  let options: Options | undefined;
  try {
    options = readOptions(args);
    if (options === undefined) console.log(USAGE);
    else await show(options);
    return 0;
  } catch (error) {
    console.error(usageError(describeError(error), args));
    if (options !== undefined) return 1;
    console.error(`\n${USAGE}`);
    return 2;
  }
}

interface Options {
  readonly file: string;
  readonly from: number;
  readonly to: number;
  readonly step?: boolean;
  readonly json?: boolean;
}

function readOptions(args: readonly string[]): Options | undefined {
  const [text, flag] = [{ type: 'string', multiple: true }, { type: 'boolean' }] as const;
  const { values, positionals } = parseArgs({
    args: [...args],
    allowPositionals: true,
    options: { from: text, to: text, step: flag, json: flag, help: flag },
  });
  if (values.help === true) return undefined;
  const [file, ...more] = positionals;
  if (file === undefined || more.length > 0) throw new Error('name one file');
  const bound = (name: 'from' | 'to'): number =>
    values[name] === undefined
      ? Infinity
      : integerOption(`--${name}`, Number(optionValue(`--${name}`, values[name], { kind: 'number' })), {
          min: 1,
        });
  return { ...values, file, from: bound('from'), to: bound('to') };
}

async function show({ file, from, to, step: waits = false, json = false }: Options): Promise<void> {
  const steps = replay(await readFile(file));
  const keyboard = waits ? createInterface({ input: process.stdin }) : undefined;
  const enters = keyboard?.[Symbol.asyncIterator]();
  let last: ReplayStep | undefined;
  try {
    for (const step of steps) {
      const isNews =
        last === undefined ||
        step.input === 'checkpoint' ||
        'error' in step ||
        standing(step) !== standing(last);
      last = step;
      if (!json && (from === Infinity ? isNews : step.number >= from)) {
        console.log(describe(step));
        if ((await enters?.next())?.done === true) break;
      }
      if (step.number === to) break;
    }
  } finally {
    keyboard?.close();
  }
  if (last === undefined)
    throw new Error(`${file} has no whole checkpoint: it is cut off, or nothing was recorded`);
  if (json)
    console.log(JSON.stringify(last.status, (_, value: unknown) => (isMap(value) ? [...value] : value)));
  else console.log(printable(`\nAfter step ${last.number}: ${inspect(last.status, { depth: 4 })}`));
}

function standing({ status: { role, term, leader = 'none' } }: ReplayStep): string {
  return `${role}, term ${term}, leader ${leader}`;
}

function describe(step: ReplayStep): string {
  const { number, atMs, input, args, result, error, status } = step;
  const brief = (value: unknown): string =>
    inspect(value, { depth: 4, compact: true, breakLength: Infinity, maxArrayLength: 5 });
  return [
    `${String(number).padStart(7)}  ${new Date(atMs).toISOString()}  ${input}(${args.map(brief).join(', ')})`,
    ...(result === undefined ? [] : [`returned ${brief(result)}`]),
    ...(error === undefined ? [] : [`threw ${describeError(error)}`]),
    `→ ${standing(step)}, commit ${status.commit} of ${status.last}`,
  ]
    .map(oneLine)
    .join('\n         ');
}
