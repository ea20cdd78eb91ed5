import { createFileLog } from '@quorate/durable-log/file';
import { main } from '@quorate/replicated-log/cli';
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';

async function run(...args: string[]): Promise<string> {
  const lines: string[] = [];
  await main([...args, '--json'], { out: (line) => lines.push(line), error: (line) => lines.push(line) });
  return lines.join('');
}

const filesOf = (directory: string) =>
  Object.fromEntries(
    readdirSync(directory).map((name) => [name, readFileSync(join(directory, name), 'hex')]),
  );

it.each(['closed', 'killed'])('inspect and recover change no file of a node that was %s', async (how) => {
  const folder = mkdtempSync(join(tmpdir(), 'log-files-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const [live = '', copy = '', into = ''] = ['closed', 'killed', 'new'].map((name) => join(folder, name));
  const log = createFileLog({ directory: live, segmentBytes: 4_096 });
  await log.load();
  for (let index = 1; index <= 30; index++) {
    const entry = {
      index,
      term: index < 30 ? 1 : 4,
      kind: 'command' as const,
      data: new Uint8Array(300).fill(index),
    };
    await log.write({ entries: [entry] }, { sync: true });
  }
  expect(await run('inspect', '--directory', live)).toContain('STORAGE_LOCKED');
  cpSync(live, copy, { recursive: true, filter: (path) => !/\/lock\.|\.tmp$/.test(path) });
  writeFileSync(join(copy, 'staged-1.snapshot.tmp'), 'left by the crash');
  await log.close();

  const directory = join(folder, how);
  const before = filesOf(directory);
  expect(JSON.parse(await run('inspect', '--directory', directory))).toEqual({ lastTerm: 4, last: 30 });
  expect(
    await run(
      'recover',
      '--directory',
      directory,
      '--into',
      `${directory}/`,
      '--id',
      'a',
      '--others-never-return',
    ),
  ).toContain('another place than that of the old log');
  await run('recover', '--directory', directory, '--into', into, '--id', 'a', '--others-never-return');
  expect(filesOf(directory)).toEqual(before);
  expect(JSON.parse(await run('inspect', '--directory', into))).toEqual({
    lastTerm: 4,
    last: 30,
    cluster: expect.stringMatching(/^recovered-/) as string,
  });
});
