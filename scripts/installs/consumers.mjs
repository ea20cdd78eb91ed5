// Uses the tarball, which has only ES modules, from CommonJS: in a script, in Jest, and beside libraries that have both
// formats. Then builds, tests and runs both templates of `nest new` with it.
/* global fetch */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePorts, freshDatabase } from '@quorate/testing';
import { manifestOf, run, versionOf } from '../packed.mjs';
import { environmentOf } from '../snippets.mjs';
import { row } from './matrix.mjs';
import { eventually, inProject, install, newProject, tarball, userEnv } from './project.mjs';

const PROGRAMS = join(import.meta.dirname, 'programs');
/** Our peers that have one build for CommonJS and another for ES modules, with the versions that do. */
const DUAL_PACKAGES = {
  kysely: `${manifestOf('sql').peerDependencies.kysely} <0.29.0`,
  'drizzle-orm': manifestOf('sql').peerDependencies['drizzle-orm'],
  '@openfeature/server-sdk': manifestOf('config-and-naming').peerDependencies['@openfeature/server-sdk'],
  '@opentelemetry/api': '^1.10.0',
};

await row('a CommonJS script', async () => {
  const cwd = await commonJsProject();
  const { stdout, stderr } = await run(process.execPath, ['script.js'], { cwd, env: userEnv });
  assert.deepEqual({ stdout, stderr }, { stdout: '2030-01-02T00:00:00.000Z\n', stderr: '' });
});

await row('Jest with --experimental-vm-modules', async () => {
  const project = await commonJsProject('jest');
  const jest = [process.execPath, '--experimental-vm-modules', 'node_modules/jest/bin/jest.js'];
  assert.equal(JSON.parse(await inProject(project, [...jest, '--json'])).numPassedTests, 2);
});

for (const age of ['oldest', 'newest']) await row(`the ${age} dual packages`, () => tryDualPackages(age));

await row('the template of Nest for ESM, with Vitest', () => tryNest('esm'));
await row('the template of Nest for CommonJS, with Jest', () => tryNest('cjs'));

async function commonJsProject(...tools) {
  const project = newProject({ type: 'commonjs' });
  cpSync(join(PROGRAMS, 'commonjs'), project, { recursive: true });
  await install(project, await tarball(), ...tools);
  return project;
}

async function tryDualPackages(age) {
  const libraries = await Promise.all(
    Object.entries(DUAL_PACKAGES).map(([name, range]) => versionOf(name, [range], age)),
  );
  console.log(`      with ${libraries.join(', ')}`);
  const project = newProject({ type: 'commonjs' });
  cpSync(join(PROGRAMS, 'dual-packages.ts'), join(project, 'program.ts'));
  await install(
    project,
    ...[await tarball(), ...libraries, '@opentelemetry/sdk-trace', 'pg', 'zod'],
    ...['typescript', '@types/node@26', '@types/pg'],
  );
  await inProject(project, [
    ...['node_modules/.bin/tsc', '--strict', '--skipLibCheck', '--target', 'es2022'],
    ...['--types', 'node', '--module', 'nodenext', 'program.ts'],
  ]);
  const env = await environmentOf('DATABASE_URL');
  assert.equal(await inProject(project, [process.execPath, 'program.js'], env), 'ok\n');
}

/** The template keeps its settings and scripts, and gets our module and a test of it. */
async function tryNest(type) {
  const parent = newProject();
  await install(parent, '@nestjs/cli');
  await inProject(parent, [
    ...['node_modules/.bin/nest', 'new', 'shop', '--type', type, '--package-manager', 'npm'],
    ...['--skip-git', '--skip-install', '--skip-skills', '--no-observe', '--no-interactive'],
  ]);
  const project = join(parent, 'shop');
  for (const file of ['main.ts', 'app.module.ts', 'app.module.spec.ts']) {
    const code = readFileSync(join(PROGRAMS, 'nest', file), 'utf8');
    // The template for CommonJS imports its own files without an ending.
    writeFileSync(join(project, 'src', file), type === 'cjs' ? code.replaceAll(".js'", "'") : code);
  }
  await install(project, await tarball(), 'pg', '@types/pg');

  const database = await freshDatabase('postgres');
  try {
    const env = { DATABASE_URL: database.url };
    await inProject(project, ['npm', 'run', 'build']);
    // Both runners fail if no file matches.
    await inProject(project, ['npm', 'test', '--', 'app.module.spec'], env);
    await orderFrom(project, env);
  } finally {
    await database.drop();
  }
}

/** Starts the built application, places an order, and waits for the mail that its event causes. */
async function orderFrom(cwd, env) {
  const [port] = await freePorts(1);
  const server = spawn(process.execPath, ['dist/main.js'], {
    cwd,
    env: { ...userEnv, ...env, PORT: String(port) },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const ended = once(server, 'exit');
  try {
    await Promise.race([once(server.stdout, 'data'), ended]);
    assert.equal(server.exitCode, null, 'the application has ended');
    const url = `http://127.0.0.1:${port}`;
    assert.equal((await fetch(`${url}/orders/vase`, { method: 'POST' })).status, 201);
    await eventually(async () => assert.deepEqual(await (await fetch(`${url}/mails`)).json(), ['vase']));
  } finally {
    server.kill('SIGKILL');
    await ended;
  }
}
