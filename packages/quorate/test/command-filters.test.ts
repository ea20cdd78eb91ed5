// Finds the filters of all commands in their help, so that a new command cannot forget the rules.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { main } from 'quorate/cli';
import { afterAll, expect, it } from 'vitest';

const FILTER =
  /^ {2}(--(?:id|key|topics?|labels|status|state|text|content|definition|since|until|older-than-s|limit|services?|tables|part|share|keep)) (?!FILE)[A-Z]/gm;
const folder = mkdtempSync(join(tmpdir(), 'filters-'));
afterAll(() => rmSync(folder, { recursive: true }));

async function quorate(...args: string[]): Promise<string> {
  const lines: string[] = [];
  const print = (line: string): void => void lines.push(line);
  await main(args, { program: 'quorate', version: '', output: { out: print, error: print } });
  return lines.join('\n');
}

async function* commandsOf(path: string[]): AsyncGenerator<{ path: string[]; help: string }> {
  const help = await quorate(...path, '--help');
  if (!help.includes('COMMAND --help')) yield { path, help };
  else
    for (const [, name = ''] of help.matchAll(/^ {2}(?!simulate|replay +Replays a flight)(\S+)/gm))
      yield* commandsOf([...path, name]);
}

it('no command takes a filter that is repeated or empty', async () => {
  let checked = 0;
  for await (const { path, help } of commandsOf([])) {
    // Every address is a file that does not exist, so a command that runs by mistake reaches no server.
    const needed = [...help.matchAll(/^ {2}(--\S+)( [A-Z])?.*(?:\(required\)|_URL(?: by default)?)$/gm)];
    for (const [, flag = ''] of help.matchAll(FILTER)) {
      const others = needed.flatMap(([, name = '', value]) =>
        name === flag ? [] : [value ? `${name}=${join(folder, 'none')}` : name],
      );
      const what = [...path, flag].join(' ');
      expect
        .soft(await quorate(...path, ...others, flag, '1', flag, '2'), what)
        .toContain(`${flag} must be given once`);
      checked++;
      // On a broker, the empty key is that of messages without one. A share has a message of its own.
      if (flag === '--share' || (flag === '--key' && help.includes('--broker'))) continue;
      expect
        .soft(await quorate(...path, ...others, flag, ''), what)
        .toMatch(new RegExp(`missing: ${flag}|${flag} must be a value that is not empty`));
    }
  }
  expect(checked).toBeGreaterThan(100);
});

it.each([
  ['with a byte order mark', '\uFEFF[]\r\n', 'checked: 0'],
  ['in UTF-16', Buffer.from('\uFEFF[]\r\n', 'utf16le'), 'save it as UTF-8'],
  ['in UTF-16 without a byte order mark', Buffer.from('[]', 'utf16le'), 'save it as UTF-8'],
  ['of export --json', '"[]"', 'checked: 0'],
  ['in Windows-1252', Buffer.from('["é"]', 'latin1'), 'save it as UTF-8'],
  ['of an export that failed', '', 'it is empty'],
  ['with the lines of npm run', '> export\n[]', 'other output'],
  ['of another command', '{}', 'not a list'],
  ['with other items', '[null]', 'item 1 lacks'],
])('saga check reads histories %s, or names the cause', async (_, content, answer) => {
  const [definitions, histories] = [join(folder, 'sagas.mjs'), join(folder, 'histories.json')];
  writeFileSync(definitions, `export const order = { name: 'order', version: 1, steps: [] };`);
  writeFileSync(histories, content);
  expect(await quorate('saga', 'check', '--definitions', definitions, '--histories', histories)).toContain(
    answer,
  );
});

it('an address without its scheme is named as the cause, without its password', async () => {
  expect(await quorate('saga', 'list', '--database', 'user=ann password=secret')).toMatch(
    /postgres:.*got "user=…"$/,
  );
});
