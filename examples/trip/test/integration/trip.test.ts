import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';

it('books and pays one trip once and undoes the other, with the worker killed three times', async () => {
  const { stdout } = await promisify(execFile)(
    process.execPath,
    ['--conditions=@quorate/source', '--import', 'tsx', 'src/main.ts'],
    {
      cwd: join(import.meta.dirname, '../..'),
    },
  );
  expect(stdout.match(/kill -9/g)).toHaveLength(3);
  expect(stdout).toMatch(
    /reminded[^]*completed: paid 300[^]*cancelled Rome[^]*cancelled Milan[^]*compensated: .*says no\naudit passed/,
  );
});
