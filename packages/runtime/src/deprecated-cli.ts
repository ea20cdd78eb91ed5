// `@quorate/runtime/cli`. Our programs take the same from `@quorate/runtime/internal/cli`.
import * as plumbing from './cli.js';

export type { CliOutput } from './cli.js';

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export const runCli: typeof plumbing.runCli = (ownName, commands, args, output) =>
  // The output of other people's commands may have colours and several lines.
  plumbing.runEscaping({ line: String, layout: String }, ownName, commands, args, output);

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export type CliCommand = plumbing.CliCommand;

/** @deprecated Plumbing of this toolkit's packages, without a successor. */
export type CliOption = plumbing.CliOption;
