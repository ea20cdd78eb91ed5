// Runs benchmarks, keeps what they report in benchmarks/NAME.json with machine, versions and date, and writes their pages from
// that. `npm run bench` runs all of them; `npm run bench -- hash-ring shop` only these. A benchmark that fails keeps its last run,
// and stops no other. Options after the names go to the benchmarks: `npm run bench -- transport --rounds 3`.
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { availableParallelism, cpus, tmpdir, totalmem } from 'node:os';
import { join } from 'node:path';
import { readJson, root, subjects } from './bench/subjects.mjs';

const names = process.argv.slice(2);
const firstOption = names.findIndex((one) => one.startsWith('--'));
const options = firstOption < 0 ? [] : names.splice(firstOption);
const unknown = names.find((name) => !subjects.some((subject) => subject.name === name));
if (unknown !== undefined) {
  console.error(`${unknown} has no benchmark; these have: ${subjects.map(({ name }) => name).join(', ')}`);
  process.exit(2);
}

const work = mkdtempSync(join(tmpdir(), 'quorate-findings-'));
for (const { name, folder, script } of subjects.filter(
  ({ name }) => names.length === 0 || names.includes(name),
)) {
  const file = join(work, name);
  const { status } = spawnSync('npm', ['run', '--silent', script, '--', ...options], {
    cwd: join(root, folder),
    env: { ...process.env, BENCH_FINDINGS: file },
    stdio: ['ignore', 'inherit', 'inherit'],
  });
  const text = status === 0 && existsSync(file) ? readFileSync(file, 'utf8') : undefined;
  if (text?.includes('NaN')) {
    console.error(
      `The benchmark of ${name} lacks a peer that its ratios need; its figures stay as they were.`,
    );
    process.exitCode = 1;
  } else if (text !== undefined) {
    const reported = text
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line));
    writeFileSync(
      join(root, 'benchmarks', `${name}.json`),
      `${JSON.stringify(runOf(folder, reported), undefined, 2)}\n`,
    );
  } else {
    console.error(`The benchmark of ${name} failed; its figures stay as they were.`);
    process.exitCode = 1;
  }
}
rmSync(work, { recursive: true });
await import('./bench/page.mjs');

function runOf(folder, reported) {
  const versions = (kind) => reported.filter((one) => kind in one).map((one) => [one[kind], one.version]);
  return {
    date: new Intl.DateTimeFormat('sv', { timeZone: 'UTC' }).format(),
    version: measuredVersion(),
    commit: existsSync(join(root, '.git'))
      ? execFileSync('git', ['rev-parse', '--short', 'HEAD'], { encoding: 'utf8' }).trim()
      : 'unknown',
    node: process.versions.node,
    machine: `${availableParallelism()} × ${cpus()[0]?.model.trim()}, ${Math.round(totalmem() / 2 ** 30)} GiB, ${process.platform} ${process.arch}`,
    options: options.join(' '),
    // Apart, because some libraries have the name of their server.
    servers: Object.fromEntries(versions('server')),
    libraries: Object.fromEntries([...librariesOf(folder), ...versions('library')]),
    findings: reported.filter((one) => 'rows' in one || 'note' in one),
  };
}

/** The version of `quorate`, and whether changesets are waiting for the next one. */
function measuredVersion() {
  const manifest = readJson('packages/quorate/package.json');
  if (manifest === undefined) return 'unknown';
  const hasChanges = readdirSync(join(root, '.changeset')).some((file) => file.endsWith('.md'));
  return hasChanges ? `${manifest.version} with unreleased changes` : manifest.version;
}

/** The libraries that the benchmarks in `folder` import, each with the version that is installed for them. */
function librariesOf(folder) {
  const source = readdirSync(join(root, folder, 'bench'), { recursive: true })
    .filter((file) => file.endsWith('.ts') && !file.includes('node_modules'))
    .map((file) => readFileSync(join(root, folder, 'bench', file), 'utf8'))
    .join('\n');
  const { dependencies, devDependencies } = readJson(`${folder}/package.json`);
  const installed = (name) =>
    readJson(`${folder}/node_modules/${name}/package.json`) ?? readJson(`node_modules/${name}/package.json`);
  return Object.keys({ ...dependencies, ...devDependencies })
    .filter(
      (name) =>
        !name.startsWith('@quorate/') && (source.includes(`'${name}'`) || source.includes(`'${name}/`)),
    )
    .map((name) => [name, installed(name).version]);
}
