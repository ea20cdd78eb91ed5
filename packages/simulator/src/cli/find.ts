import { glob, stat } from 'node:fs/promises';
import { basename, join, relative, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Scenario } from '@quorate/simulator';
import { UsageError } from './arguments.js';

/** A scenario and the file that exports it. */
export interface FoundScenario {
  readonly name: string;
  readonly file: string;
}

const SCENARIO_FILES = '**/*.scenario.{js,cjs,mjs,ts,mts}';
const SKIPPED = new Set(['node_modules', 'dist', 'coverage']);
/** A list of patterns would exclude nothing below a folder whose path has brackets. */
const exclude = (path: string): boolean => SKIPPED.has(basename(path));

/** Finds the scenarios in the given files and folders, or in all below the working directory. */
export async function findScenarios(paths: readonly string[]): Promise<FoundScenario[]> {
  const files: string[] = [];
  for (const path of paths.length === 0 ? ['.'] : paths) {
    const kind = await stat(path).catch(() => {
      throw new UsageError(`there is no file or folder ${JSON.stringify(path)}`);
    });
    if (kind.isDirectory()) {
      for await (const file of glob(SCENARIO_FILES, { cwd: path, exclude })) files.push(join(path, file));
    } else files.push(path);
  }
  const found = new Map<string, FoundScenario>();
  for (const file of [...new Set(files.map((one) => relative('', resolve(one))))].sort()) {
    for (const { name } of await loadScenarios(file)) {
      const earlier = found.get(name);
      if (earlier !== undefined) {
        throw new UsageError(`two scenarios are called ${name}: in ${earlier.file} and in ${file}`);
      }
      found.set(name, { name, file });
    }
  }
  return [...found.values()];
}

/** Loads the scenarios that a file exports as `scenarios`. */
export async function loadScenarios(file: string): Promise<readonly Scenario[]> {
  const module = (await import(pathToFileURL(resolve(file)).href)) as {
    scenarios?: unknown;
    default?: { scenarios?: unknown };
  };
  const scenarios = module.scenarios ?? module.default?.scenarios;
  if (!Array.isArray(scenarios)) throw new UsageError(`${file} exports no array called \`scenarios\``);
  for (const one of scenarios as readonly Partial<Scenario>[]) {
    if (typeof one.name !== 'string' || !/^[^\s,"'`$\\]+$/.test(one.name) || typeof one.run !== 'function') {
      throw new UsageError(
        `${file}: a scenario has a name without spaces and quotes, and a function \`run\`; got the name ${JSON.stringify(one.name)}`,
      );
    }
  }
  return scenarios as readonly Scenario[];
}
