// Writes BENCHMARKS.md, its charts and the figures of the main README from benchmarks/: for each subject the method in NAME.md and
// the last run in NAME.json. With --check it only compares them.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { markdownTable, writeGenerated, writeTable } from '../readme-table.mjs';
import { barChart } from './chart.mjs';
import { DETAILS, HEADLINES, readJson, root, subjects } from './subjects.mjs';

const INTRODUCTION = `# Benchmarks

<!-- Written by \`npm run generate:sql-modules\` from benchmarks/. -->

A benchmark measures its subject beside peers or a physical limit in one run. Contenders take turns, and a ratio is the median of
the ratios within the rounds, so it need not equal the ratio of two medians. Servers and clients share the machine's cores. Trust
ratios more than rates. A section's figures describe the commit that it names, and its command renews them. Run the further scripts
that a method names, such as \`bench:gossip\`, with \`npm run SCRIPT -w @quorate/NAME\`.`;

const capital = (text) => text.replace(/^(?!postgres|mysql|absurd)[a-z]/, (letter) => letter.toUpperCase());
/** A cell such as `788k (0.97)` has its ratio in parentheses. */
const ratioIn = (cell) => /\((.+)\)/.exec(cell)?.[1] ?? cell;

const measured = HEADLINES.filter(({ subject }) => subjects.some(({ name }) => name === subject));
const headlines = measured.map((headline, at) => {
  const { commit, findings } = readJson(`benchmarks/${headline.subject}.json`);
  const { title, rows } = findings.find((finding) => headline.table.test(finding.title)) ?? {};
  const cell = rows?.[headline.row]?.[headline.column];
  if (cell === undefined)
    throw new Error(`benchmarks/${headline.subject}.json has no figure for ${headline.what}`);
  return { ...headline, title, rows, commit, ratio: ratioIn(cell), chart: `benchmarks/chart-${at + 1}.svg` };
});

function paragraphsOf(subject, { note, title, rows }) {
  if (note !== undefined) return [note];
  if (DETAILS.test(title)) return [];
  const columns = [...new Set(Object.values(rows).flatMap(Object.keys))];
  const lines = Object.entries(rows).map(([name, cells]) => [
    name,
    ...columns.map((column) => cells[column] ?? ''),
  ]);
  const charts = headlines
    .filter((one) => one.subject === subject && one.title === title)
    .map(({ what, against, chart }) => `![The rate of ${what}, against ${against}](./${chart})`);
  return [`**${capital(title)}**`, markdownTable(['', ...columns], lines), ...charts];
}

function section({ name }) {
  const method = readFileSync(join(root, 'benchmarks', `${name}.md`), 'utf8').replaceAll('](../', '](');
  const { date, commit, node, machine, options, versions, findings } = readJson(`benchmarks/${name}.json`);
  const ran = Object.entries({ Node: node, ...versions }).map((pair) => pair.join(' '));
  return [
    `## ${name}`,
    method.trim(),
    `\`${`npm run bench -- ${name} ${options}`.trim()}\` on ${date}, commit ${commit}; ${machine}; ${ran.join(', ')}.`,
    ...findings.flatMap((finding) => paragraphsOf(name, finding)),
  ].join('\n\n');
}

const recorded = subjects.filter(({ name }) => readJson(`benchmarks/${name}.json`) !== undefined);
const contents = recorded.map(({ name }) => `[${name}](#${name})`).join(' · ');
await writeGenerated(
  join(root, 'BENCHMARKS.md'),
  [INTRODUCTION, contents, ...recorded.map(section)].join('\n\n'),
);
for (const { rows, row, column, chart } of headlines) {
  const bars = Object.entries(rows).map(([name, cells]) => [name, ratioIn(cells[column])]);
  await writeGenerated(join(root, chart), barChart(bars, row));
}
if (headlines.length > 0)
  await writeTable(
    join(root, 'README.md'),
    'figures',
    ['The rate of', 'Against', 'Ratio'],
    headlines.map(({ subject, what, against, ratio }) => [
      `[${what}](BENCHMARKS.md#${subject})`,
      against,
      ratio,
    ]),
  );
