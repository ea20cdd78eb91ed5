// The table in docs/start.md of the commands that small packages have, from the list by which their pages are rewritten.
import { join } from 'node:path';
import { SMALL_COMMANDS } from '../docs/packed-commands.mjs';
import { manifestOf, root } from '../packed.mjs';
import { writeTable } from './readme-table.mjs';

export async function writeCommandsTable() {
  await writeTable(
    join(root, 'docs/start.md'),
    'commands',
    ['With `quorate`', 'With the small package', 'Package'],
    SMALL_COMMANDS.map(({ word, only, as, owner }) => [
      `\`quorate ${word}\`${only ? ` with ${only.map((one) => `\`${one}\``).join(', ')}` : ''}`,
      `\`${as}\``,
      `\`${manifestOf(owner).name}\``,
    ]),
  );
}
