// Writes the last run of each benchmark, benchmarks/NAME.json, below its method in benchmarks/NAME.md. Those of `SECTIONS` go into
// BENCHMARKS.md instead. It also writes the charts and the figures of the main README. With --check it only compares them.
import { readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { markdownTable, writeBlock, writeGenerated } from '../generate/readme-table.mjs';
import { barChart } from './chart.mjs';
import { SECTIONS } from './sections.mjs';
import { DEFAULTS, DETAILS, HEADLINES, readJson, root, subjects } from './subjects.mjs';

const INTRODUCTION = `# Benchmarks

<!-- Written by \`npm run generate\` from benchmarks/. -->

This page shows what a service gets from \`quorate()\`. The benchmarks of single packages, which are often tuned, have
[pages of their own](#single-packages).

Each benchmark compares a package with other libraries, or with a physical limit such as the disk's, in the same run. The contenders
take turns in rounds. A ratio is the median of the rounds' ratios, so it can differ from the ratio of the two rates that are shown.
Servers and clients share one machine, so trust the ratios more than the rates.

Each benchmark describes its method, and names the command, the commit and the version that produced its figures. A peer that was not installed for
that run has no row, and a server's version is given only if the run recorded it. Some methods mention further scripts, such as
\`bench:gossip\`. Run those with \`npm run SCRIPT -w @quorate/NAME\`.`;
/** Separates the method of a page from its figures. */
const FIGURES =
  '<!-- The rest of this page is written by `npm run generate` from the JSON file beside it. -->';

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
  return { ...headline, title, rows, commit, chart: `benchmarks/chart-${at + 1}.svg` };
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
    .map(({ what, against, chart }) => `![The rate of ${what}, against ${against}](./${basename(chart)})`);
  return [`**${capital(title)}**`, markdownTable(['', ...columns], lines), ...charts];
}

function methodOf(name) {
  return readFileSync(join(root, 'benchmarks', `${name}.md`), 'utf8')
    .split(FIGURES)[0]
    .trim();
}

/** The last run: its command, commit and machine, and then its tables. */
function figuresOf(name) {
  const { date, version, commit, node, machine, options, servers, libraries, findings } = readJson(
    `benchmarks/${name}.json`,
  );
  const listed = (what, versions) => {
    const pairs = Object.entries(versions).map((pair) => pair.join(' '));
    return pairs.length === 0 ? '' : ` ${what}: ${pairs.join(', ')}.`;
  };
  const ran = `Node ${node}.${listed('Servers', servers)}${listed('npm packages', libraries)}`;
  return [
    `\`${`npm run bench -- ${name} ${options}`.trim()}\` on ${date}, commit ${commit} (version ${version}); ${machine}; ${ran}`,
    ...findings.flatMap((finding) => paragraphsOf(name, finding)),
  ].join('\n\n');
}

const recorded = subjects
  .map(({ name }) => name)
  .filter((name) => readJson(`benchmarks/${name}.json`) !== undefined);
const sections = recorded.filter((name) => SECTIONS.includes(name));
const ownPages = recorded.filter((name) => !SECTIONS.includes(name));
await writeGenerated(
  join(root, 'BENCHMARKS.md'),
  [
    INTRODUCTION,
    ...sections.flatMap((name) => [`## ${name}`, methodOf(name).replaceAll('](../', ']('), figuresOf(name)]),
    '## Single packages',
    'These benchmarks are not repeated for each release, so check the version that a page names.',
    ownPages.map((name) => `[${name}](benchmarks/${name}.md)`).join(' · '),
  ].join('\n\n'),
);
for (const name of ownPages)
  await writeGenerated(
    join(root, 'benchmarks', `${name}.md`),
    [methodOf(name), FIGURES, figuresOf(name)].join('\n\n'),
  );
for (const { rows, row, column, chart } of headlines) {
  const bars = Object.entries(rows).map(([name, cells]) => [name, ratioIn(cells[column])]);
  await writeGenerated(join(root, chart), barChart(bars, row));
}
const figures = defaultFigures();
if (figures.length > 0) await writeBlock(join(root, 'README.md'), 'figures', figures.join('\n\n'));

function defaultFigures() {
  const { findings } = readJson('benchmarks/quorate.json') ?? {};
  if (findings === undefined) return [];
  const lines = DEFAULTS.map(({ what, table, column, best, ours }) => {
    const { rows } = findings.find(({ title }) => table.test(title)) ?? {};
    if (rows?.[ours]?.[column] === undefined)
      throw new Error(`benchmarks/quorate.json has no figure for ${what}`);
    const cells = Object.entries(rows).map(([name, row]) => [name, row[column]]);
    return comparison(
      what,
      rows[ours][column],
      cells.filter(([name]) => !name.startsWith('Quorate')),
      best,
    );
  });
  return [
    'This is [`quorate()` with default options](BENCHMARKS.md#quorate) compared with other libraries, on PostgreSQL that syncs each ' +
      'commit.\nFor the tasks, BullMQ runs on a Redis that syncs once a second. The best figure of each row is bold.',
    markdownTable(['', 'Quorate', 'Others'], [...lines, ...limitLines(), ...serviceLines()]),
    'In the rows about events and the idle service, graphile-worker and pg-boss are tuned, because their defaults are slower: both fetch 500 jobs at a time.\n' +
      'For the backlog of tasks, BullMQ and graphile-worker are set to run 64 at a time, as Quorate does. DBOS has its defaults.',
  ];
}

function limitLines() {
  const { findings = [] } = readJson('benchmarks/task-limit.json') ?? {};
  return findings.map(({ rows }) => {
    const [[, ours], ...others] = Object.entries(rows).map(([name, row]) => [name, row['per second']]);
    return comparison(
      'tasks of 20 ms per second, [`concurrency: 10`](BENCHMARKS.md#task-limit)',
      ours,
      others,
      Math.max,
    );
  });
}

function serviceLines() {
  const { findings = [] } = readJson('benchmarks/services.json') ?? {};
  const { rows } = findings.find(({ title }) => title === 'Events per second from a backlog') ?? {};
  if (rows === undefined) return [];
  const rateOf = (name) => rows[name]['1,000 keys'].split(' ')[0];
  const [what, peer] = [
    'single events per second between services, 1,000 keys',
    'BullMQ with a hand-written outbox, unordered',
  ];
  return [comparison(what, rateOf('Quorate, `handle`'), [[peer, rateOf(peer)]], Math.max)];
}

/** A row of the README's table. `others` are pairs of a name and a figure. */
function comparison(what, ours, others, best) {
  const valueOf = (figure) => Number(figure.replace(/k$/, 'e3'));
  const top = best(valueOf(ours), ...others.map(([, figure]) => valueOf(figure)));
  const cell = (figure) => (valueOf(figure) === top ? `**${figure}**` : figure);
  return [what, cell(ours), others.map(([name, figure]) => `${name}: ${cell(figure)}`).join(', ')];
}
