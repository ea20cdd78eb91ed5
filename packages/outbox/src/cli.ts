import { runOutboxCli } from '@quorate/outbox/internal/commands';
import type { CliOutput } from '@quorate/runtime/internal/cli';

/** The command `quorate-events`. Resolves with the exit code. */
export function main(args: readonly string[], output?: CliOutput): Promise<number> {
  return runOutboxCli('quorate-events', {}, args, output);
}
