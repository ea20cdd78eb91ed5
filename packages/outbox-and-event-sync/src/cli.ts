import { groupCommands } from '@quorate/brokers/internal/commands';
import { runOutboxCli } from '@quorate/outbox/internal/commands';
import type { CliOutput } from '@quorate/runtime/internal/cli';
import { syncCommand } from '@quorate/table-sync/internal/commands';

/** The command `quorate-outbox`. Resolves with the exit code. */
export function main(args: readonly string[], output?: CliOutput): Promise<number> {
  return runOutboxCli('quorate-outbox', { sync: syncCommand(output), ...groupCommands }, args, output);
}
