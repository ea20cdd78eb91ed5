// Runs one generator of random uses against its oracle: `npm run fuzz -- <subject> --seed 1 --runs 100`.
// A subject is a file `packages/*/test/fuzz/<subject>.fuzz.ts`, which reads the remaining arguments itself.
import { existsSync, readdirSync } from 'node:fs';
import { basename, join } from 'node:path';
import { pathToFileURL } from 'node:url';

const SUFFIX = '.fuzz.ts';
const packages = join(import.meta.dirname, '../packages');
const subjects = new Map(
  readdirSync(packages)
    .map((name) => join(packages, name, 'test/fuzz'))
    .filter((folder) => existsSync(folder))
    .flatMap((folder) => readdirSync(folder).map((name) => join(folder, name)))
    .filter((file) => file.endsWith(SUFFIX))
    .map((file) => [basename(file, SUFFIX), file]),
);

const [subject] = process.argv.splice(2, 1);
if (!subjects.has(subject)) {
  console.error(`usage: npm run fuzz -- ${[...subjects.keys()].join('|')} [--seed N] [--runs N]`);
  process.exit(2);
}
await import(pathToFileURL(subjects.get(subject)).href);
