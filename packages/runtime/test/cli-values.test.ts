import { beginsWithDate, type CliOption, runCli } from '@quorate/runtime/internal/cli';
import { expect, it, onTestFinished, vi } from 'vitest';

async function run(rules: Partial<CliOption>, values: readonly string[]): Promise<[number, string]> {
  let printed = '';
  const print = (line: string): void => void (printed = line);
  const echo = {
    summary: '',
    printsVerbatim: true,
    options: { flag: { value: 'TEXT', help: '', ...rules } },
    run: ({ flag = 'absent' }) => Promise.resolve(flag),
  };
  const code = await runCli('test', { echo }, ['echo', ...values.flatMap((one) => ['--flag', one])], {
    out: print,
    error: print,
  });
  return [code, printed];
}

it.each<[Partial<CliOption>, string[], string]>([
  [{}, ['a', ' b\r'], ' b\r'],
  [{}, [''], ''],
  [{ kind: 'filter' }, [' a', ' a\r'], ' a'],
  [{ kind: 'filter', mayBeEmpty: true }, [''], ''],
  [{ kind: 'list' }, [' a, b ,\r\nc,'], 'a,b,c'],
  [{ kind: 'number' }, ['0'], '0'],
  [{ kind: 'address' }, ['sqlite:a', ' "sqlite:b"\r'], 'sqlite:b'],
])('%j reads %j as %j', async (rules, values, read) => {
  expect(await run(rules, values)).toEqual([0, read]);
});

it.each<[Partial<CliOption>, string[], RegExp]>([
  [{ kind: 'filter' }, ['a', 'b'], /--flag must be given once/],
  [{ kind: 'filter', mayBeEmpty: true }, ['a', ''], /given once/],
  [{ kind: 'filter' }, [' '], /not empty/],
  [{ kind: 'list' }, [' , '], /not empty/],
  [{ kind: 'number' }, [''], /not empty/],
  [{ kind: 'number' }, ['1h'], /without a unit.*1h/],
  [{ kind: 'number' }, ['1,000'], /commas.*1,000/],
])('%j refuses %j', async (rules, values, cause) => {
  expect(await run(rules, values)).toEqual([1, expect.stringMatching(cause)]);
});

it('reads a variable by the same rules', async () => {
  vi.stubEnv('TEST_ADDRESS', "'sqlite:a'\r");
  onTestFinished(() => void vi.unstubAllEnvs());
  expect(await run({ kind: 'address', env: 'TEST_ADDRESS' }, [])).toEqual([0, 'sqlite:a']);
});

it('takes only days of the calendar for dates', () => {
  const times = ['2028-02-29T23:00-05:00', '2026-02-30', '1', '01/02/2026', ''];
  expect(times.filter(beginsWithDate)).toEqual(['2028-02-29T23:00-05:00']);
});
