// Bun is the program in the variable BUN, or comes from conda-forge. Deno runs only if the variable DENO names it.
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { compiled, condaPrograms } from '@quorate/testing';
import { describe, expect, it } from 'vitest';
import { openDatabase } from '../databases.js';

const { BUN, DENO } = process.env;
const bun = BUN ?? (await condaPrograms('bun').then((folder) => folder && join(folder, 'bun')));
const RUNTIMES = [
  { name: 'Node', command: process.execPath, flags: [] },
  { name: 'Bun', command: bun, flags: ['--no-install'] },
  ...(DENO === undefined
    ? []
    : [
        {
          name: 'Deno',
          command: DENO,
          flags: ['run', '--allow-all', '--no-lock', '--node-modules-dir=manual'],
        },
      ]),
];

describe.each(RUNTIMES)('on $name', { timeout: 180_000 }, ({ command = '', flags }) => {
  async function run(program: string, ...args: string[]): Promise<unknown> {
    const file = await compiled(join(import.meta.dirname, '../programs', program));
    const options = {
      timeout: 170_000,
      env: { ...process.env, DENO_NO_UPDATE_CHECK: '1', DO_NOT_TRACK: '1' },
    };
    return JSON.parse((await promisify(execFile)(command, [...flags, file, ...args], options)).stdout);
  }

  it.skipIf(command === '')(
    'ordinary requests take effect once, behind any parser and validator',
    async () => {
      await using opened = await openDatabase('postgres');
      const outcomes = Object.entries((await run('ordinary-requests.ts', opened.url)) as object);
      // Without a key, with one, repeated, changed; and what the handler got.
      expect(outcomes.filter(([, outcome]) => outcome !== '400 201 201 422 as sent')).toEqual([]);
      expect(outcomes).toHaveLength(98);
    },
  );
});
