import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { descriptorOf, DESCRIPTORS } from '../src/registry.js';
import { installations } from '../src/services/postgres.js';

/** A machine whose PATH is `path`, and whose Homebrew is in `brew`. Returns the full path of a file on it. */
function machine(...files: string[]): (file: string) => string {
  const root = realpathSync(mkdtempSync(join(tmpdir(), 'quorate-locate-')));
  const at = (file: string) => join(root, file);
  for (const file of files.map(at)) {
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, '');
  }
  vi.stubEnv('PATH', at('path'));
  vi.stubEnv('HOMEBREW_PREFIX', at('brew'));
  vi.stubEnv('MYSQLD', '');
  onTestFinished(() => {
    vi.unstubAllEnvs();
    rmSync(root, { recursive: true });
  });
  return at;
}

test.each([
  ['redis', 'path/valkey-server'],
  ['rabbitmq', 'path/rabbitmq-server'],
  ['rabbitmq', 'brew/sbin/rabbitmq-server'],
  ['mqtt', 'brew/sbin/mosquitto'],
  ['mysql', 'brew/bin/mysqld'],
  ['etcd', 'brew/bin/etcd'],
] as const)('%s is found as %s', (name, file) => {
  const at = machine(file);
  expect(DESCRIPTORS[name].locate()).toBe(at(file));
});

test('moto is run by the Python of its own installation', () => {
  const at = machine('path/python3', 'own/bin/python3', 'own/bin/moto_server');
  symlinkSync(at('own/bin/moto_server'), at('path/moto_server'));
  expect(descriptorOf('sqs').locate()).toBe(at('own/bin/python3'));
});

test('moto behind a shim is run by the Python that pyenv names, and counts as missing if it names none', () => {
  const at = machine('shims/python3', 'shims/moto_server', 'own/bin/python3', 'own/bin/moto_server');
  vi.stubEnv('PATH', at('shims'));
  expect(descriptorOf('sqs').locate(), 'without pyenv').toBe(at('shims/python3'));
  writeFileSync(at('shims/pyenv'), '#!/bin/sh\nexit 127\n', { mode: 0o755 });
  expect(descriptorOf('sqs').locate()).toBeUndefined();
  writeFileSync(at('shims/pyenv'), `#!/bin/sh\necho "${at('own/bin')}/$2"\n`, { mode: 0o755 });
  expect(descriptorOf('sqs').locate()).toBe(at('own/bin/python3'));
});

test('PostgreSQL is found behind a link on the PATH, and then in the newest keg of Homebrew', () => {
  const at = machine(
    'path/ls',
    'own/bin/postgres',
    ...[9, 18].map((one) => `brew/opt/postgresql@${String(one)}/bin/postgres`),
  );
  symlinkSync(at('own/bin/postgres'), at('path/postgres'));
  expect(installations().filter((folder) => folder.startsWith(at('')))).toEqual(
    ['own/bin', 'brew/opt/postgresql@18/bin', 'brew/opt/postgresql@9/bin'].map(at),
  );
});
