// Checks the commands that installed pages name. It asks the installed programs, and shares no code with the script that writes the pages.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pagesIn } from './dead-links.mjs';

/** Captures what precedes a program, the program, and its next word. */
const COMMAND =
  /(`|\bnpx\s+(?:--no-install\s+)?|^ *(?=quorate[a-z-]* [a-z]))(quorate[a-z-]*)(?=`|\s|$)(?:\s+([a-z][a-z-]*))?/gm;
const helps = new Map();

/**
 * Throws unless each command on the pages of the package `name` exists, and is either installed with that package, or stands on a line
 * with the name of its own package. `modules` is a folder `node_modules` that has all our packages. The pages are in `folder`, and its
 * manifest says what is installed with them.
 */
export function checkCommands(modules, name, folder = join(modules, name)) {
  const programs = programsIn(modules);
  const installed = withDependencies(modules, manifestIn(folder));
  const faults = pagesIn(folder)
    .filter((page) => !page.endsWith('CHANGELOG.md'))
    .flatMap((page) => {
      const text = readFileSync(join(folder, page), 'utf8');
      return [...text.matchAll(COMMAND)].flatMap(([, before, program, word]) => {
        const { owner, file } = programs.get(program) ?? {};
        // The name of the package `quorate`, or of a header such as `quorate-key`.
        if (before === '`' && word === undefined && (program === 'quorate' || owner === undefined)) return [];
        if (owner === undefined) return [`${page}: no package has ${program}`];
        const words = subcommandsOf(file);
        if (word !== undefined && words.length > 0 && !words.includes(word))
          return [`${page}: ${program} has no command ${word}`];
        const command = program === 'quorate' && word !== undefined ? `quorate ${word}` : program;
        if (installed.has(owner) || saysWhere(text, command, owner)) return [];
        return [`${page}: ${command} is not installed, and the page does not say that ${owner} has it`];
      });
    });
  assert.deepEqual([...new Set(faults)], []);
}

function saysWhere(text, command, owner) {
  return text.split('\n').some((line) => line.includes(`\`${command}`) && line.includes(`\`${owner}\``));
}

/** The commands that a program lists in its help. A program that takes only files and flags has none. */
function subcommandsOf(file) {
  if (!helps.has(file))
    helps.set(file, execFileSync(process.execPath, [file, '--help'], { encoding: 'utf8' }));
  const help = helps.get(file);
  return /^usage: \S+ COMMAND/m.test(help) ? (help.match(/(?<=^ {2})[a-z][\w-]*/gm) ?? []) : [];
}

/** The package and the file of each of our programs. */
function programsIn(modules) {
  const names = ['quorate', ...readdirSync(join(modules, '@quorate')).map((one) => `@quorate/${one}`)];
  return new Map(
    names.flatMap((owner) =>
      Object.entries(manifestIn(join(modules, owner)).bin ?? {}).map(([program, path]) => [
        program,
        { owner, file: join(modules, owner, path) },
      ]),
    ),
  );
}

function withDependencies(modules, manifest) {
  // A map visits what is added to it on the way.
  const found = new Map([[manifest.name, manifest]]);
  for (const { dependencies = {} } of found.values())
    for (const used of Object.keys(dependencies))
      if (existsSync(join(modules, used))) found.set(used, manifestIn(join(modules, used)));
  return new Set(found.keys());
}

function manifestIn(folder) {
  return JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'));
}
