import { existsSync } from 'node:fs';
import { mkdtemp, readdir, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileCopy } from '@quorate/config-and-naming/file';
import { expect, it, onTestFinished } from 'vitest';

it.runIf(existsSync('/dev/full'))('keeps the last copy, and no partial file, on a full disk', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'quorate-copy-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const copy = fileCopy(join(folder, 'config'));
  await copy.save('first');
  await symlink('/dev/full', join(folder, 'config.next'));
  await expect(copy.save('second')).rejects.toMatchObject({ code: 'ENOSPC' });
  expect(await readdir(folder)).toEqual(['config']);
  expect(await copy.load()).toBe('first');
});
