// Reads commands and flags from what the programs print for --help. They run in this process: one each would take a minute.
import { pathToFileURL } from 'node:url';
import type { Commands, Flag } from './model.ts';
import type { Package } from './packages.ts';

let runs = 0;

/** The commands of a package's programs. */
export async function readCommands({ programs }: Package): Promise<Commands> {
  const commands: Commands = {};
  async function read(file: string, program: string, args: readonly string[]): Promise<void> {
    const [name, text] = [[program, ...args].join(' '), await help(file, args)];
    // The groups of `quorate` are the programs of other packages, which are read there.
    const isGroup = text.includes(`${name} COMMAND`) && (program !== 'quorate' || args.length === 0);
    const listed = isGroup ? (text.match(/(?<=^ {2})[a-z][\w-]*/gm) ?? []) : [];
    if (listed.length === 0 || args.length > 0) commands[name] = flagsIn(text);
    for (const one of listed) await read(file, program, [...args, one]);
  }
  for (const [program, file] of Object.entries(programs)) await read(file, program, []);
  return commands;
}

/** The flags in a help text: lines such as `  --url URL   the database (required)`. */
export function flagsIn(text: string): Record<string, Flag> {
  const flags: Record<string, Flag> = {};
  const lines = text.matchAll(/^ {2}(--[a-z][\w-]*)(?: ([^a-z\s]\S*|\S+(?= {2})|\S+\|\S+))?(.*)$/gm);
  for (const [, name = '', value, rest = ''] of lines) {
    flags[name] = { ...(value && { value }), ...(rest.endsWith('(required)') && { required: true }) };
  }
  return flags;
}

async function help(file: string, args: readonly string[]): Promise<string> {
  const { argv, exitCode, stdout } = process;
  const write = stdout.write.bind(stdout);
  let text = '';
  process.argv = [process.execPath, file, ...args, '--help'];
  stdout.write = (chunk: unknown) => {
    text += String(chunk);
    return true;
  };
  try {
    await import(`${pathToFileURL(file).href}?run=${++runs}`);
    if (process.exitCode !== 0 || text === '') throw new Error(`${file} ${args.join(' ')} --help failed`);
    return text;
  } finally {
    stdout.write = write;
    process.argv = argv;
    process.exitCode = exitCode;
  }
}
