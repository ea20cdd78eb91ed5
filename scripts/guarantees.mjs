// Lists every row of the guarantee tables in the READMEs and in docs/<package>/ with the tests that fail if it becomes false:
// `npm run check:guarantees`. Fails if a row has no test. A package lists its tests in `test/guarantees.json`, by the first
// cell of the row, as "file below packages: a part of the title". A row of SECURITY.md links to its tests in its last cell.
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

const root = join(import.meta.dirname, '..');
/** The heading of a column that promises something. */
const PROMISE = /^(?:what )?holds\b|^property$/i;
/** Pages outside docs/<package>/ that have guarantees of a package. */
const FURTHER_PAGES = { brokers: ['docs/internals/broker-pitfalls.md'] };

const read = (path) => (existsSync(path) ? readFileSync(path, 'utf8') : '');
const cellsOf = (line) =>
  line
    .split(/(?<!\\)\|/)
    .slice(1, -1)
    .map((cell) => cell.trim());
let failures = 0;
const fail = (text) => {
  failures++;
  console.log(`  FAIL ${text}`);
};

for (const name of readdirSync(join(root, 'packages'))) {
  const folder = join(root, 'packages', name);
  const manual = join(root, 'docs', name);
  const topics = existsSync(manual) ? readdirSync(manual).map((topic) => join(manual, topic)) : [];
  const further = (FURTHER_PAGES[name] ?? []).map((page) => join(root, page));
  const rows = [join(folder, 'README.md'), ...topics, ...further].flatMap((page) => guaranteesOf(read(page)));
  if (rows.length === 0) continue;
  console.log(`\n@quorate/${name}`);
  const named = JSON.parse(read(join(folder, 'test/guarantees.json')) || '{}');
  for (const row of rows) {
    console.log(`  ${row}`);
    const tests = named[row] ?? [];
    if (tests.length === 0) fail('no test is named for it');
    for (const test of tests) {
      const [, file, title] = /^(\S+): (.*)$/.exec(test) ?? [];
      if (title && read(join(root, 'packages', file)).includes(title)) console.log(`    ${test}`);
      else fail(`there is no test ${JSON.stringify(test)}`);
    }
  }
  for (const row of Object.keys(named)) {
    if (!rows.includes(row)) fail(`no page has the row ${JSON.stringify(row)} any more`);
  }
}
console.log('\nSECURITY.md');
const defences = read(join(root, 'SECURITY.md')).match(/^\|.*/gm) ?? [];
for (const cells of defences.slice(2).map(cellsOf)) {
  console.log(`  ${cells[0]}`);
  const links = [...cells.at(-1).matchAll(/\[([^\]]+)\]\((\S+\.test\.ts)\)/g)];
  if (links.length === 0) fail('no test is named for it');
  for (const [link, title, file] of links) {
    if (read(join(root, file)).includes(title)) console.log(`    ${file}: ${title}`);
    else fail(`there is no test ${link}`);
  }
}
console.log(failures === 0 ? '\nEvery guarantee has a test.' : `\n${failures} failures`);
process.exitCode = failures === 0 ? 0 : 1;

/** The first cells of all rows in tables of guarantees. */
function guaranteesOf(markdown) {
  const rows = [];
  let promises = false;
  for (const line of markdown.split('\n')) {
    if (!line.startsWith('|')) promises = false;
    else if (cellsOf(line).some((cell) => PROMISE.test(cell))) promises = true;
    else if (promises && !/^[|\s:-]+$/.test(line)) rows.push(cellsOf(line)[0]);
  }
  return rows;
}
