// Runs benchmarks and writes what they print into BENCHMARKS.md, with machine, versions and date. `npm run bench` runs all of them;
// `npm run bench -- hash-ring shop` renews only these sections. A benchmark that fails keeps its old one, and stops no other.
// Options after the names go to the benchmarks, and into their sections: `npm run bench -- transport --rounds 3`.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { availableParallelism, cpus, totalmem } from 'node:os';
import { join } from 'node:path';
import { stripVTControlCharacters } from 'node:util';

const PAGE = 'BENCHMARKS.md';
const INTRODUCTION = `# Benchmarks

Written by \`npm run bench\`; \`npm run bench -- NAME\` renews one section. Each benchmark measures its subject beside peers or the
physical limit in one run, so trust the ratios more than the absolute figures.
`;
/** The lines of the build that most benchmarks begin with. */
const BUILD_LINE = /^\s*(•|Tasks:|Cached:|Time:).*\n/gm;

const manifestIn = (folder) =>
  existsSync(join(folder, 'package.json'))
    ? JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'))
    : undefined;
const folders = new Map(
  ['packages', 'examples']
    .flatMap((place) => readdirSync(place).map((name) => [name, `${place}/${name}`]))
    .filter(([, folder]) => manifestIn(folder)?.scripts?.bench !== undefined),
);
const names = process.argv.slice(2);
const firstOption = names.findIndex((one) => one.startsWith('--'));
const options = firstOption < 0 ? [] : names.splice(firstOption);
const wanted = names.length > 0 ? names : [...folders.keys()];
const unknown = wanted.find((name) => !folders.has(name));
if (unknown !== undefined) {
  console.error(`${unknown} has no benchmark; these have: ${[...folders.keys()].join(', ')}`);
  process.exit(2);
}

for (const name of wanted) {
  const folder = folders.get(name);
  const child = spawn('npm', ['run', '--silent', 'bench', '--', ...options], {
    cwd: folder,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  let output = '';
  child.stdout.setEncoding('utf8').on('data', (text) => {
    output += text;
    process.stdout.write(text);
  });
  const [code] = await once(child, 'close');
  if (code === 0) write(name, section(folder, output));
  else {
    console.error(`The benchmark of ${name} failed; its section stays as it was.`);
    process.exitCode = 1;
  }
}

function section(folder, output) {
  const date = new Intl.DateTimeFormat('sv', { timeZone: 'UTC' }).format();
  const machine = `${availableParallelism()} × ${cpus()[0]?.model.trim()}, ${Math.round(totalmem() / 2 ** 30)} GiB, ${process.platform} ${process.arch}`;
  const commit = existsSync('.git')
    ? `, commit ${execFileSync('git', ['rev-parse', '--short', 'HEAD'], { encoding: 'utf8' }).trim()}`
    : '';
  const { dependencies, devDependencies } = manifestIn(folder);
  const versions = Object.keys({ ...dependencies, ...devDependencies })
    .filter((name) => !/^@(quorate|types)\//.test(name))
    .map(
      (name) =>
        `${name} ${(manifestIn(join(folder, 'node_modules', name)) ?? manifestIn(join('node_modules', name)))?.version}`,
    );
  const figures = stripVTControlCharacters(output)
    .replace(BUILD_LINE, '')
    .replace(/ +$/gm, '')
    .replace(/^\n+|\n+$/g, '');
  return [
    `${date}${commit}, Node ${process.versions.node}, ${machine}${options.length > 0 ? `, with \`${options.join(' ')}\`` : ''}.`,
    // Indented, so that no line of it can be taken for a heading.
    figures.replace(/^(?=.)/gm, '    '),
    ...(versions.length > 0 ? [`Installed: ${versions.join(', ')}.`] : []),
  ].join('\n\n');
}

function write(renewed, text) {
  const page = existsSync(PAGE) ? readFileSync(PAGE, 'utf8') : '';
  const sections = new Map(
    page.split(/^## /m).map((part) => [part.split('\n', 1)[0], part.slice(part.indexOf('\n')).trim()]),
  );
  sections.set(renewed, text);
  const parts = [...folders].map(
    ([name, folder]) =>
      `## ${name}\n\n${sections.get(name) ?? `No run is recorded here; see [its README](${folder}/README.md).`}\n`,
  );
  writeFileSync(PAGE, [INTRODUCTION, ...parts].join('\n'));
}
