import { mkdtempSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { openFlightRecorder } from '@quorate/flight-recorder';
import { expect, it, onTestFinished } from 'vitest';

it.skipIf(process.platform === 'win32')('only the owner may read a recording', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'quorate-flight-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'recording');
  await (await openFlightRecorder({ file, maxBytes: 2 ** 16 })).close();
  expect(statSync(file).mode & 0o777).toBe(0o600);
});
