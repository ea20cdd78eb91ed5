// Two clients give up by default. The table of maintenance scenarios tests the manual's settings, and these must have them too.
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { printedFor } from './maintenance/clients.js';

const root = join(import.meta.dirname, '..');
const files = execFileSync('git', ['ls-files', 'docs/brokers/brokers.md', 'examples/*/src/*.ts'], {
  cwd: root,
  encoding: 'utf8',
})
  .trim()
  .split('\n');

it.each([
  ['NATS', /nats(?:Broker|Bus)(?:<\w+>)?\(/],
  ['mqtt', /mqttBus\(/],
])('the table of brokers and the examples set up %s as the manual says', (client, use) => {
  const users = files.filter((file) => use.test(readFileSync(join(root, file), 'utf8')));
  expect(users).not.toEqual([]);
  for (const file of users)
    for (const setting of printedFor(client))
      expect(readFileSync(join(root, file), 'utf8'), file).toContain(setting);
});
