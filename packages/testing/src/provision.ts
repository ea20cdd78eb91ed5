import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { workspaceOf } from './compiled.js';
import { DESCRIPTORS } from './registry.js';
import type { ServiceDescriptor, ServiceName } from './descriptor.js';
import { installCommand, installMissing, ServiceUnavailableError, sourceOf } from './source.js';

/**
 * Installs, in one go, the missing servers that these test files may ask for. Otherwise the first test that asks would
 * wait for the installation, and fail. Says which cannot be had.
 */
export async function provisionFor(files: readonly string[]): Promise<void> {
  const wanted = serversIn(files)
    .map((name) => DESCRIPTORS[name])
    .filter(({ variable, onDemand }) => onDemand !== true && (process.env[variable] ?? '') === '');
  await installMissing(wanted);
  const missing: ServiceDescriptor[] = [];
  for (const descriptor of wanted) {
    await sourceOf(descriptor).catch((error: unknown) => {
      if (!(error instanceof ServiceUnavailableError)) throw error;
      missing.push(descriptor);
    });
  }
  if (missing.length === 0) return;
  const outcome = process.env['CI'] ? 'fail, since CI is set' : 'are skipped, and listed at the end';
  console.error(
    `[services] missing: ${missing.map(({ name }) => name).join(', ')}. Tests that need them ${outcome}. ` +
      `To install them:\n\n    ${installCommand(missing)}\n`,
  );
}

/** The servers that are named in the tests and READMEs of the workspaces of these files. */
export function serversIn(files: readonly string[]): ServiceName[] {
  const text = [...new Set(files.map(workspaceOf))].flatMap(textsOf).join('\n');
  return Object.values(DESCRIPTORS)
    .filter(({ name, variable }) => text.includes(`'${name}'`) || text.includes(variable))
    .map(({ name }) => name);
}

function textsOf(workspace: string): string[] {
  const tests = join(workspace, 'test');
  const packages = join(workspace, 'packages');
  // The tests of the whole repository run the snippets of every README.
  const readmes = existsSync(packages)
    ? readdirSync(packages)
        .filter((name) => name !== 'testing')
        .map((name) => join(packages, name, 'README.md'))
    : [];
  const sources = existsSync(tests)
    ? readdirSync(tests, { recursive: true, encoding: 'utf8' }).map((name) => join(tests, name))
    : [];
  return [...readmes, ...sources.filter((path) => path.endsWith('.ts'))]
    .filter(existsSync)
    .map((path) => readFileSync(path, 'utf8'));
}
