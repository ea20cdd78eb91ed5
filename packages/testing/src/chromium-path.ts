// Finds the browser for tests of pages.
import { QuorateError } from '@quorate/runtime';
import { aptInstall, canInstall } from './apt.js';
import { which } from './descriptor.js';

/** The program that `CHROMIUM` names, or Chromium or Chrome on the PATH. Installs Debian's where that is possible. */
export async function chromiumPath(): Promise<string> {
  const find = () => process.env['CHROMIUM'] ?? which('chromium') ?? which('google-chrome');
  if (find() === undefined && canInstall()) await aptInstall(['chromium']);
  const found = find();
  if (found === undefined)
    throw new QuorateError('NO_BROWSER', 'install chromium, or set CHROMIUM to the path of the program');
  return found;
}
