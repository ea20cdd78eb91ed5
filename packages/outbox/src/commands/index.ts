import { type CliCommand, type CliOutput, runCli } from '@quorate/runtime/internal/cli';
import { jobCommands } from './job-commands.js';
import { messageCommands } from './message-commands.js';

/** Only in the list of commands: the arguments of `job` are passed on. */
const jobHelp: CliCommand = {
  summary: 'Shows and steers scheduled jobs; see job --help.',
  options: {},
  run: () => Promise.resolve(''),
};

/** Runs a program that has the commands of messages and jobs, and `further` ones. Resolves with the exit code. */
export function runOutboxCli(
  program: string,
  further: Readonly<Record<string, CliCommand>>,
  args: readonly string[],
  output?: CliOutput,
): Promise<number> {
  if (args[0] === 'job') return runCli(`${program} job`, jobCommands, args.slice(1), output);
  return runCli(program, { ...messageCommands, ...further, job: jobHelp }, args, output);
}
