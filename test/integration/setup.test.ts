// @tier slow
import { spawnSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';

const root = join(import.meta.dirname, '../..');
const BUILD = 'node_modules/better-sqlite3/build/Release/better_sqlite3.node';
const KEPT = `node_modules/better-sqlite3/builds/${process.platform}-${process.arch}-${process.versions.modules}.node`;
const NODE_PREFIX = dirname(dirname(process.execPath));

/** A workspace whose SQLite is built by copying the file `compiled`, because compiling it takes a minute. */
function workspace() {
  const folder = mkdtempSync(join(tmpdir(), 'quorate-setup-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const write = (path: string, content: string | Buffer): void => {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), content);
  };
  for (const script of ['scripts/setup.mjs', 'scripts/has-sqlite.mjs'])
    cpSync(join(root, script), join(folder, script));
  write('package.json', '{}');
  for (const lock of ['package-lock.json', 'node_modules/.package-lock.json']) write(lock, '{"packages":{}}');
  write(
    'node_modules/better-sqlite3/package.json',
    JSON.stringify({ name: 'better-sqlite3', version: '1.0.0', scripts: { install: 'node build.cjs' } }),
  );
  write(
    'node_modules/better-sqlite3/build.cjs',
    `const fs = require('node:fs');
     fs.writeFileSync('../../nodedir', process.env.npm_config_nodedir ?? '');
     fs.cpSync('../../compiled', '../../${BUILD}');`,
  );
  write('compiled', readFileSync(join(root, BUILD)));
  const setUp = (env = {}, ...flags: string[]) =>
    spawnSync(process.execPath, ['scripts/setup.mjs', ...flags], {
      cwd: folder,
      env: { ...process.env, ...env },
      encoding: 'utf8',
    });
  return { folder, write, setUp, read: (path: string) => readFileSync(join(folder, path)) };
}

it.runIf(existsSync(join(NODE_PREFIX, 'include/node/node.h')))(
  'compiles SQLite with the headers of the running Node, although npm names those of another',
  () => {
    const { folder, setUp, read } = workspace();
    expect(setUp({ npm_config_nodedir: join(folder, 'another-node') }).status).toBe(0);
    expect(read('nodedir').toString()).toBe(NODE_PREFIX);
  },
);

it('fails if the new build of SQLite does not load, and does not keep it', () => {
  const { folder, write, setUp } = workspace();
  write('compiled', 'a build for another Node');
  const { status, stderr } = setUp();
  expect(status).toBe(1);
  expect(stderr).toContain(`does not load in Node ${process.version}`);
  expect(existsSync(join(folder, KEPT))).toBe(false);
});

it('replaces a kept build of SQLite that does not load', () => {
  const { write, setUp, read } = workspace();
  write(KEPT, 'a build for another Node');
  expect(setUp().status).toBe(0);
  for (const path of [BUILD, KEPT]) expect(read(path).equals(read('compiled')), path).toBe(true);
});

it('restores a kept build of SQLite without compiling', () => {
  const { folder, write, setUp, read } = workspace();
  write(KEPT, read('compiled'));
  expect(setUp().status).toBe(0);
  expect(read(BUILD).equals(read('compiled'))).toBe(true);
  expect(existsSync(join(folder, 'nodedir'))).toBe(false);
});

it('removes the build of another Node even if it compiles nothing, so that the tests never load it', () => {
  const { folder, write, setUp } = workspace();
  write(BUILD, 'a build for another Node');
  expect(setUp({}, '--no-sqlite').status).toBe(0);
  expect(existsSync(join(folder, BUILD))).toBe(false);
});
