// The command `quorate`, run in this process, which saves the second that each start of a program would cost.
import { main } from 'quorate/cli';

export type Environment = Readonly<Record<string, string>>;

export interface Outcome {
  readonly code: number;
  /** Both streams. */
  readonly text: string;
}

/** A command must never inherit these from the machine. */
const UNSET = ['DATABASE_URL', 'BROKER_URL', 'QUORATE_SCHEMA', 'QUORATE_CONFIG_URL', 'QUORATE_CONFIG_TOKEN'];

/**
 * Runs `quorate ...args`. The variables are those of the process until the command ends, so commands that overlap need the same
 * ones, or flags instead.
 */
export async function quorateCommand(args: readonly string[], env: Environment = {}): Promise<Outcome> {
  const before = [...UNSET, ...Object.keys(env)].map((name) => [name, process.env[name]] as const);
  for (const name of UNSET) Reflect.deleteProperty(process.env, name);
  Object.assign(process.env, env);
  const lines: string[] = [];
  const print = (line: string): void => void lines.push(line);
  try {
    const code = await main(args, { program: 'quorate', version: '', output: { out: print, error: print } });
    return { code, text: lines.join('\n') };
  } finally {
    for (const [name, value] of before) {
      if (value === undefined) Reflect.deleteProperty(process.env, name);
      else process.env[name] = value;
    }
  }
}

/** The arguments of a printed `quorate` command, with quotes, variables and a comment read as a shell would. */
export function wordsOf(command: string, env: Environment = {}): string[] {
  const [, line] = /^(?:npx --no-install )?quorate (.*?)(?: +#.*)?$/.exec(command) ?? [];
  if (line === undefined) throw new Error(`this is not a command of quorate: ${command}`);
  const expanded = (text: string): string =>
    text.replaceAll(/\$(\w+)/g, (_, name: string) => {
      if (env[name] === undefined) throw new Error(`give ${name} in env, for: ${command}`);
      return env[name];
    });
  return [...line.matchAll(/'([^']*)'|"([^"]*)"|(\S+)/g)].map(
    ([, literal, quoted, bare]) => literal ?? expanded(quoted ?? bare),
  );
}
