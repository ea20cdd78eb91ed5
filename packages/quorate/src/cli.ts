import type { CliOutput } from '@quorate/runtime/internal/cli';

type Main = (args: readonly string[], output?: CliOutput) => Promise<number>;

const PROGRAMS: Readonly<Record<string, () => Promise<Main>>> = {
  outbox: async () => (await import('@quorate/outbox-and-event-sync/cli')).main,
  saga: async () => (await import('@quorate/tcc-saga/cli')).main,
};

/** The command `quorate`. Resolves with the exit code. */
export async function main([name = '', ...rest]: readonly string[], output?: CliOutput): Promise<number> {
  const load = Object.hasOwn(PROGRAMS, name) ? PROGRAMS[name] : undefined;
  if (load !== undefined) return (await load())(rest, output);
  console.log(`usage: quorate ${Object.keys(PROGRAMS).join('|')} [options]`);
  return name === '--help' ? 0 : 2;
}
