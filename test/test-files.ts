/**
 * Sorts the test files into vitest's projects, by their folder, and into tiers, by their first line: `// @tier slow`,
 * `// @tier night`, or neither for the quick tier. A simulation of the quick tier that takes its seeds from `testSeeds` runs with a
 * few of them there, and with all in the slow tier.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { basename, join, sep } from 'node:path';
import { findChangedFiles } from '../scripts/changed-files.mjs';

export type Project = 'unit' | 'simulation' | 'integration' | 'silence';
type Tier = (typeof TIERS)[number];

const TIERS = ['quick', 'slow', 'night'] as const;
const FEW_SEEDS = '2';
const root = join(import.meta.dirname, '..');

/** The tier that `TEST_TIER` asks for. Without one, the quick and the slow tests run, with all their seeds. */
const chosen = process.env['TEST_TIER'] ? tierNamed(process.env['TEST_TIER'], 'TEST_TIER') : undefined;

/** The environment of the simulations. */
export const SIMULATION_ENV =
  chosen === 'quick' && process.env['SEEDS'] === undefined ? { SEEDS: FEW_SEEDS } : {};

/** A change of a file with one of these names can break any test. */
export const BREAK_ALL = ['package.json', 'package-lock.json', 'vitest.config.ts'];

const affected = affectedSince(process.env['TEST_CHANGED_SINCE']);

/** The files of a project in the chosen tier, from the root. */
export function filesOf(project: Project): string[] {
  return testFiles().filter(
    (file) => projectOf(file) === project && (affected?.has(file) ?? true) && isChosen(file),
  );
}

/** The files that `--changed` chooses; `undefined` for all. */
function affectedSince(changedSince: string | undefined): Set<string> | undefined {
  if (changedSince === undefined) return undefined;
  const files = findChangedFiles({ root, changedSince });
  return files.some((file) => BREAK_ALL.includes(basename(file))) ? undefined : new Set(files);
}

function testFiles(): string[] {
  const workspaces = ['packages', 'examples'].flatMap((kind) =>
    readdirSync(join(root, kind)).map((name) => `${kind}/${name}/test`),
  );
  return ['test', ...workspaces]
    .filter((folder) => existsSync(join(root, folder)))
    .flatMap((folder) =>
      readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' }).map(
        (name) => `${folder}/${name.replaceAll(sep, '/')}`,
      ),
    )
    .filter((file) => file.endsWith('.test.ts') && !file.includes('/node_modules/'));
}

function projectOf(file: string): Project {
  if (file === 'test/integration/silence.test.ts') return 'silence';
  if (/test\/(integration|clusters|procedures)\//.test(file)) return 'integration';
  return file.includes('test/simulation/') ? 'simulation' : 'unit';
}

function isChosen(file: string): boolean {
  // The scripts of the night name their files.
  if (chosen === 'night') return true;
  const tier = tierOf(file);
  if (chosen === undefined) return tier !== 'night';
  if (tier === chosen) return true;
  return tier === 'quick' && projectOf(file) === 'simulation' && takesSeeds(join(root, file));
}

function tierOf(file: string): Tier {
  const tag = /^\/\/ @tier\b(.*)/m.exec(readFileSync(join(root, file), 'utf8'));
  return tag === null ? 'quick' : tierNamed((tag[1] ?? '').trim(), `${file}: @tier`);
}

function tierNamed(name: string, where: string): Tier {
  const tier = TIERS.find((one) => one === name);
  if (tier === undefined) throw new Error(`${where} takes one of ${TIERS.join(', ')}; got "${name}"`);
  return tier;
}

/** Whether this file, or one beside it that it imports, takes its number of seeds from the environment. */
function takesSeeds(path: string): boolean {
  const text = readFileSync(path, 'utf8');
  const imported = [...text.matchAll(/from '(\.\/[^']+)\.js'/g)].map(([, name]) =>
    join(path, '..', `${name ?? ''}.ts`),
  );
  return /\b(testSeeds|SEEDS)\b/.test(text) || imported.some(takesSeeds);
}
