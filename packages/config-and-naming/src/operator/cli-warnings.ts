// The warnings of commands that publish. They change neither the exit code nor the other output.
import { redacted } from '@quorate/runtime/internal';
import { type CliCommand, oneLine } from '@quorate/runtime/internal/cli';
import type { Given } from './cli-client.js';

/** Adds a warning to a command's output. */
export type Warn = (warning: string) => void;

/** An answer of `configHandler` that may have warnings. */
export type Warned<T> = T & { readonly warnings?: readonly string[] };

/** A command that may warn. */
export interface WarningCommand extends Omit<CliCommand, 'run'> {
  readonly run: (given: Given, warn: Warn) => Promise<Readonly<Record<string, unknown>>>;
}

/** Makes commands show each of their warnings once: through `printError`, or with `--json` in the field `warnings`. */
export function showingWarnings(
  commands: Readonly<Record<string, WarningCommand>>,
  printError: (line: string) => void,
): Readonly<Record<string, CliCommand>> {
  const showing = (command: WarningCommand): CliCommand => ({
    ...command,
    async run(given) {
      const warnings = new Set<string>();
      const result = await command.run(given, (warning) => warnings.add(warning));
      // A key of the configuration may be named `warnings` too.
      if (warnings.size > 0 && 'json' in given && !('warnings' in result))
        return { ...result, warnings: [...warnings] };
      for (const warning of warnings) printError(`warning: ${oneLine(redacted(warning))}`);
      return result;
    },
  });
  return Object.fromEntries(Object.entries(commands).map(([name, command]) => [name, showing(command)]));
}
