import { usageError } from '@quorate/runtime/internal/cli';
import { HELP, parseArguments, UsageError } from './cli/arguments.js';
import { findScenarios } from './cli/find.js';
import { simulateAll } from './cli/pool.js';
import { serveWork } from './cli/worker.js';

/** Options of {@link main}. */
export interface ProgramOptions {
  /** The path of the program, which is also started in worker processes, with the same flags of Node. */
  readonly program: string;
}

/**
 * The command `quorate-simulate`: finds scenarios, runs their seeds in parallel, and reports failures. Resolves to the
 * exit code: 0 without failures, 1 if a promise was broken, 2 for invalid arguments.
 */
export async function main(args: readonly string[], { program }: ProgramOptions): Promise<number> {
  if (args[0] === '--worker') return serveWork();
  try {
    const options = parseArguments(args);
    if (options.help) {
      console.log(HELP);
      return 0;
    }
    const all = await findScenarios(options.files);
    const chosen =
      options.scenarios.length === 0 ? all : all.filter(({ name }) => options.scenarios.includes(name));
    const missing = options.scenarios.filter((name) => !all.some((one) => one.name === name));
    if (missing.length > 0 || chosen.length === 0) {
      const names = all.map(({ name }) => name).join(', ');
      throw new UsageError(
        missing.length > 0
          ? `no scenario is called ${missing.join(', ')}; there are: ${names === '' ? 'none' : names}`
          : 'no scenarios found; export them as `scenarios` from files named *.scenario.ts, .mts, .js or .mjs',
      );
    }
    if (options.list) {
      for (const { name, file } of chosen) console.log(`${name}  ${file}`);
      return 0;
    }
    return (await simulateAll(chosen, options, program)) ? 0 : 1;
  } catch (error) {
    if (!(error instanceof UsageError)) throw error;
    console.error(usageError(error.message, args));
    return 2;
  }
}
