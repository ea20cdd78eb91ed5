// Takes commands, SQL and programs from a page as they are printed, so that a drill fails when its page goes wrong.
import { transformSync } from 'esbuild';
import { type Environment, type Outcome, quorateCommand, wordsOf } from './command.js';
import { textAt } from './sections.js';

/** Printed text, and what the drill puts in its place: addresses, names and placeholders. Each must occur. */
type Replacements = Readonly<Record<string, string>>;

interface Use {
  readonly replace?: Replacements;
  /** Such as `DATABASE_URL`. */
  readonly env?: Environment;
}

interface ProgramUse extends Use {
  /** The variables that a fragment takes for granted. */
  readonly scope?: Readonly<Record<string, unknown>>;
  /** An expression that is evaluated after the last line, and returned. */
  readonly result?: string;
}

/** Each method takes the one command or block of the section that contains `part`, and throws if there is none or several. */
export function procedure(address: string) {
  const text = textAt(address);
  const blocks = (...languages: string[]): string[] =>
    [...text.matchAll(/^( *)```(\w+).*\n([^]*?)^ *```$/gm)]
      .filter(([, , language]) => languages.includes(language))
      .map(([, indent, , code]) => code.replaceAll(new RegExp(`^${indent}`, 'gm'), ''));
  const inline = [...text.replaceAll(/^ *```[^]*?^ *```$/gm, '').matchAll(/`([^`]+)`/g)].map(([, code]) =>
    code.replaceAll(/\s+/g, ' '),
  );
  const commands = [
    ...blocks('sh').flatMap((block) => block.replaceAll(/ *\\\n */g, ' ').split('\n')),
    ...inline.filter((code) => /^(npx --no-install )?quorate /.test(code)),
  ];

  function printed(candidates: readonly string[], part: string, replace: Replacements = {}): string {
    const found = [...new Set(candidates.filter((one) => one.includes(part)))];
    if (found.length !== 1) throw new Error(`${address} prints "${part}" ${found.length} times, not once`);
    return replaced(found[0], replace);
  }

  /** Runs a `quorate` command, whatever its exit code. */
  const attempt = (part: string, { replace, env = {} }: Use = {}): Promise<Outcome> =>
    quorateCommand(wordsOf(printed(commands, part, replace), env), env);

  return {
    attempt,

    /** Runs a `quorate` command, which must succeed, and returns its output. */
    async run(part: string, use?: Use): Promise<string> {
      const { code, text: output } = await attempt(part, use);
      if (code !== 0) throw new Error(`"${part}" of ${address} ended with ${code}: ${output}`);
      return output;
    },

    /** One line of a shell block, for a program other than `quorate`. */
    command: (part: string, replace?: Replacements) => printed(commands, part, replace),

    /** A block of SQL, or a statement within a sentence. */
    sql: (part: string, replace?: Replacements) =>
      printed([...blocks('sql'), ...inline.filter((code) => STATEMENT.test(code))], part, replace),

    /** A block in any other language, such as a server's settings. */
    block: (language: string, part: string, replace?: Replacements) =>
      printed(blocks(language), part, replace),

    /** Runs a block of TypeScript in this process. It sees only `env` as `process.env`. */
    program: (part: string, { replace, ...use }: ProgramUse = {}): Promise<unknown> =>
      evaluate(printed(blocks('ts'), part, replace), use),
  };
}

const STATEMENT = /^(select|insert|update|delete|alter|create|drop|grant|revoke|set|truncate) /i;
const ADDRESS = /\b[a-z][a-z0-9+]*:\/\/[^\s'"`]+|\blocalhost\b/;

/** Throws if a printed address is left, because a drill may only reach the servers that it has started. */
function replaced(text: string, replace: Replacements): string {
  const missing = Object.keys(replace).find((one) => !text.includes(one));
  if (missing !== undefined) throw new Error(`"${missing}" is not printed in: ${text}`);
  const escaped = Object.keys(replace)
    .sort((a, b) => b.length - a.length)
    .map((one) => one.replaceAll(/[^\w]/g, (sign) => (sign === '\n' ? sign : `\\${sign}`)));
  const pattern = new RegExp(escaped.join('|') || '(?!)', 'g');
  const left = ADDRESS.exec(text.replaceAll(pattern, ' '));
  if (left !== null) throw new Error(`replace the printed address ${left[0]} with a server of the drill`);
  return text.replaceAll(pattern, (one) => replace[one]);
}

const AsyncFunction = (async () => await Promise.resolve()).constructor as new (
  ...parts: string[]
) => unknown;

function evaluate(
  code: string,
  { scope = {}, env = {}, result = 'undefined' }: ProgramUse,
): Promise<unknown> {
  const body = transformSync(code, { loader: 'ts', target: 'node26' })
    .code.replaceAll(/^import ([^;]*?) from ("[^"]+");/gm, (_, names: string, path: string) => {
      const pattern = names.startsWith('* as ')
        ? names.slice('* as '.length)
        : `{ ${names.replace(/^\w+/, 'default: $&').replaceAll(/[{}]/g, '').replaceAll(' as ', ': ')} }`;
      return `const ${pattern} = await load(${path});`;
    })
    .replaceAll(/^export (?:\{[^}]*\};|(?=const|async|function|class))/gm, '');
  const given = {
    load: (path: string) => import(path),
    process: Object.create(process, { env: { value: env } }),
    ...scope,
  };
  return new AsyncFunction(...Object.keys(given), `{\n${body}\nreturn ${result};\n}`)(
    ...Object.values(given),
  );
}
