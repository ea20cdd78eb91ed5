import { type CliOutput, runCli } from '@quorate/runtime/internal/cli';
import { syncCommand } from '@quorate/table-sync/internal/commands';

/** The command `quorate-tables`. Resolves with the exit code. */
export function main(args: readonly string[], output?: CliOutput): Promise<number> {
  return runCli('quorate-tables', { sync: syncCommand(output) }, args, output);
}
