import { groupCommands } from '@quorate/brokers/internal/commands';
import { type CliOutput, runCli } from '@quorate/runtime/internal/cli';

/** The command `quorate-brokers`. Resolves with the exit code. */
export function main(args: readonly string[], output?: CliOutput): Promise<number> {
  return runCli('quorate-brokers', groupCommands, args, output);
}
