// `@quorate/runtime/cli`. Our programs take the same from `@quorate/runtime/internal/cli`.
import * as plumbing from './cli.js';

export type { CliOutput } from './cli.js';

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const runCli: typeof plumbing.runCli = (ownName, commands, args, output) => {
  // The texts of other people's commands may have colours.
  const verbatim = Object.entries(commands).map(([name, command]) => {
    const { summary, options } = command;
    return [name, { summary, options, printsVerbatim: true, run: command.run.bind(command) }] as const;
  });
  return plumbing.runCli(ownName, Object.fromEntries(verbatim), args, output);
};

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export type CliCommand = plumbing.CliCommand;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export type CliOption = plumbing.CliOption;
