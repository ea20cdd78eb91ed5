// Guards the public surface; see "Change the public surface" in docs/internals/releasing.md.
//
//   npm run generate:api-reports [-- PACKAGE ...]            writes api/PACKAGE.api.txt, and compares with every release
//   npm run check:api [PACKAGE ...]    writes nothing; a stale report fails too, and so does an option that is on no page
//   npm run generate:api-reports -- --release NAME [--from CHECKOUT]    records the surface as api/releases/NAME.json
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { readCommands } from './commands.ts';
import { incompatibleChanges } from './compare.ts';
import { sorted, type Surface } from './model.ts';
import { readManual, undocumentedOptions } from './options.ts';
import { type Package, publishedPackages } from './packages.ts';
import {
  type InternalName,
  missingChangesets,
  readGuarded,
  recordedInternals,
  usedAcrossPeers,
} from './peers.ts';
import { printReport } from './report.ts';

/** api/exceptions.json */
interface Exceptions {
  /** Types that only we make, although programs hand them back to us. They may gain required members. */
  readonly sealed: readonly string[];
  /** By release: changes that were reviewed, each group with the reason why it stays. */
  readonly accepted: Readonly<Record<string, readonly { reason: string; changes: readonly string[] }[]>>;
}

const ADVICE = `
Keep the old name or form as a @deprecated alias, and make new members optional. If the type is one that only Quorate
makes, or the change cannot stop a program, say so in api/exceptions.json.`;

const root = join(import.meta.dirname, '../..');
const api = join(root, 'api');
const { values, positionals: names } = parseArgs({
  allowPositionals: true,
  options: {
    check: { type: 'boolean' },
    release: { type: 'string' },
    from: { type: 'string' },
  },
});

const problems = await (values.release === undefined
  ? guard()
  : record(values.release, resolve(values.from ?? root)));
for (const problem of problems) console.error(problem);
process.exitCode = problems.length > 0 ? 1 : 0;

async function guard(): Promise<string[]> {
  const all = publishedPackages(root);
  const unknown = names.filter((name) => !all.some((one) => one.name === name));
  if (unknown.length > 0)
    return [`no such package: ${unknown.join(', ')}; choose from ${all.map((one) => one.name).join(', ')}`];
  const chosen = all.filter(({ name }) => names.length === 0 || names.includes(name));
  const releases = readReleases();
  const used = usedAcrossPeers(root, all);
  const surface = await readSurface(root, chosen, Object.values(releases).flatMap(recordedInternals));
  const found = [
    ...chosen.flatMap(({ name }) => updateReport(name, surface)),
    ...compareWithReleases(surface, releases),
    ...missingChangesets(root, used, Object.values(releases)),
    ...(values.check ? undocumentedOptions(surface, readManual(root, all)) : []),
  ];
  const count = Object.values(surface.entries).flatMap((exports) => Object.keys(exports)).length;
  if (found.length === 0) console.log(`Surface: ${count} exports, compatible with every release`);
  return found;
}

function readReleases(): Record<string, Surface> {
  return Object.fromEntries(
    readdirSync(join(api, 'releases')).map((file) => [
      basename(file, '.json'),
      JSON.parse(readFileSync(join(api, 'releases', file), 'utf8')) as Surface,
    ]),
  );
}

async function readSurface(
  checkout: string,
  packages: readonly Package[],
  internals: readonly InternalName[],
): Promise<Surface> {
  const commands: Surface['commands'] = {};
  for (const one of packages) commands[one.name] = await readCommands(one);
  return { ...readGuarded(checkout, packages, internals), commands };
}

function updateReport(name: string, surface: Surface): string[] {
  const file = join(api, `${name}.api.txt`);
  const report = printReport(name, surface);
  if (existsSync(file) && readFileSync(file, 'utf8') === report) return [];
  if (values.check)
    return [
      `api/${basename(file)} is stale: run \`npm run generate:api-reports -- ${name}\` and review the diff`,
    ];
  writeFileSync(file, report);
  console.log(`wrote api/${basename(file)}`);
  return [];
}

function compareWithReleases(surface: Surface, releases: Record<string, Surface>): string[] {
  const { sealed, accepted } = JSON.parse(readFileSync(join(api, 'exceptions.json'), 'utf8')) as Exceptions;
  const packages = names.length > 0 ? names : undefined;
  const [breaks, unused]: [string[], string[]] = [[], []];
  for (const [name, release] of Object.entries(releases)) {
    const changes = incompatibleChanges(release, surface, { sealed, packages });
    const reviewed = accepted[name]?.flatMap((group) => group.changes) ?? [];
    for (const change of changes) if (!reviewed.includes(change)) breaks.push(`breaks ${name}: ${change}`);
    for (const change of packages ? [] : reviewed)
      if (!changes.includes(change))
        unused.push(`api/exceptions.json accepts a change since ${name} that is none: ${change}`);
  }
  return [...unused, ...breaks, ...(breaks.length > 0 ? [ADVICE] : [])];
}

async function record(name: string, checkout: string): Promise<string[]> {
  const file = join(api, 'releases', `${name}.json`);
  if (existsSync(file)) return [`api/releases/${name}.json exists, and a release never changes`];
  const packages = publishedPackages(checkout);
  writeRecord(file, await readSurface(checkout, packages, usedAcrossPeers(checkout, packages)));
  return [];
}

function writeRecord(file: string, surface: Surface): void {
  const parts = (['entries', 'types', 'commands'] as const).map((part) => {
    const lines = sorted<unknown>(surface[part]).map(
      ([key, value]) => `${JSON.stringify(key)}:${JSON.stringify(value)}`,
    );
    return `"${part}":{\n${lines.join(',\n')}\n}`;
  });
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, `{${parts.join(',\n')}}\n`);
}
