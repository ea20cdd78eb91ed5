// Guards the public surface; see "Change the public surface" in docs/internals/releasing.md.
//
//   npm run generate -- api-reports [PACKAGE ...]        writes api/PACKAGE.api.txt, and compares with the last release
//   npm run check -- api [PACKAGE ...]                   writes nothing; a stale report fails too, and so does an undocumented option
//   npm run generate -- api-reports --release [COMMIT]   records what the manual of COMMIT or of the last release shows, in api/releases/
import { existsSync, mkdtempDisposableSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { parseArgs } from 'node:util';
import { linkModules, unpack } from '../behaviour/tree.ts';
import { LAST_RELEASE, LAST_VERSION } from '../releases.ts';
import { readCommands } from './commands.ts';
import { incompatibleChanges } from './compare.ts';
import { documentedPart, readUserFiles } from './documented.ts';
import { readExceptions } from './exceptions.ts';
import { readExports } from './extract.ts';
import { sorted, type Surface } from './model.ts';
import { readManual, undocumentedOptions } from './options.ts';
import { type Package, publishedPackages } from './packages.ts';
import { printReport } from './report.ts';

const ADVICE = `
A program that follows the manual of ${LAST_VERSION} must keep working, so keep the name and make new members optional. If only
Quorate makes the type, list it under "sealed" in api/exceptions.json. If users gain from the break, give it a row in
docs/upgrading.md, and list the line under that row in api/exceptions.json. Do not add an alias.`;

const root = join(import.meta.dirname, '../..');
const api = join(root, 'api');
const recordOf = (version: string): string => join(api, 'releases', `${version}.json`);
const { values, positionals: names } = parseArgs({
  allowPositionals: true,
  options: {
    check: { type: 'boolean' },
    release: { type: 'boolean' },
  },
});

if (values.release) await record(names[0] ?? LAST_RELEASE);
const problems = values.release ? [] : await guard();
for (const problem of problems) console.error(problem);
process.exitCode = problems.length > 0 ? 1 : 0;

async function guard(): Promise<string[]> {
  const all = publishedPackages(root);
  const unknown = names.filter((name) => !all.some((one) => one.name === name));
  if (unknown.length > 0)
    return [`no such package: ${unknown.join(', ')}; choose from ${all.map((one) => one.name).join(', ')}`];
  const chosen = all.filter(({ name }) => names.length === 0 || names.includes(name));
  const surface = await readSurface(chosen);
  const found = [
    ...chosen.flatMap(({ name }) => updateReport(name, surface)),
    ...compareWithRelease(surface),
    ...(values.check ? undocumentedOptions(surface, readManual(root, all)) : []),
  ];
  const count = Object.values(surface.entries).flatMap((exports) => Object.keys(exports)).length;
  if (found.length === 0)
    console.log(`Surface: ${count} exports, compatible with the manual of ${LAST_VERSION}`);
  return found;
}

async function readSurface(packages: readonly Package[]): Promise<Surface> {
  const commands: Surface['commands'] = {};
  for (const one of packages) commands[one.name] = await readCommands(one);
  const entries = Object.fromEntries(packages.flatMap((one) => Object.entries(one.entries)));
  return { ...readExports(root, entries), commands };
}

function updateReport(name: string, surface: Surface): string[] {
  const file = join(api, `${name}.api.txt`);
  const report = printReport(name, surface);
  if (existsSync(file) && readFileSync(file, 'utf8') === report) return [];
  if (values.check)
    return [
      `api/${basename(file)} is stale: run \`npm run generate -- api-reports ${name}\` and review the diff`,
    ];
  writeFileSync(file, report);
  console.log(`wrote api/${basename(file)}`);
  return [];
}

function compareWithRelease(surface: Surface): string[] {
  const { sealed, excuses, problems: withoutRow } = readExceptions(root);
  const release = JSON.parse(readFileSync(recordOf(LAST_VERSION), 'utf8')) as Surface;
  const packages = names.length > 0 ? names : undefined;
  const changes = new Set(incompatibleChanges(release, surface, { sealed, packages }));
  const excused = new Set(excuses.flatMap((excuse) => excuse.changes ?? []));
  const breaks = [...changes.difference(excused)];
  const needless = packages ? [] : [...excused.difference(changes)];
  return [
    ...withoutRow,
    ...needless.map((change) => `api/exceptions.json excuses a change that is none: ${change}`),
    ...breaks.map((change) => `breaks ${LAST_VERSION}: ${change}`),
    ...(breaks.length > 0 ? [ADVICE] : []),
  ];
}

/** Reads the release from git with today's compiler and libraries, so that their changes are not taken for ours. */
async function record(commit: string): Promise<void> {
  using tree = mkdtempDisposableSync(join(tmpdir(), 'quorate-surface-'));
  unpack(root, commit, tree.path);
  const manifest = readFileSync(join(tree.path, 'packages/quorate/package.json'), 'utf8');
  const { version } = JSON.parse(manifest) as { version: string };
  const files = readUserFiles(tree.path);
  linkModules(root, tree.path);
  const surface = documentedPart(await readSurface(publishedPackages(tree.path)), files, {
    pagesOnly: version.startsWith('1.'),
  });
  const parts = (['entries', 'types', 'commands'] as const).map((part) => {
    const lines = sorted<unknown>(surface[part]).map(
      ([key, value]) => `${JSON.stringify(key)}:${JSON.stringify(value)}`,
    );
    return `"${part}":{\n${lines.join(',\n')}\n}`;
  });
  writeFileSync(recordOf(version), `{${parts.join(',\n')}}\n`);
}
