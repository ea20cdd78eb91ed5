// `npm run check`: every gate but the tests. This is their only list; .ci/run uses it too.
// Each `--except <gate>` leaves one out. All gates run even if one fails, so that one run shows everything that is wrong;
// with `--bail`, the first failure ends the run.
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { parseArgs } from 'node:util';

/** The quickest come first. */
const GATES = [
  'check:types',
  'check:generated',
  'check:guarantees',
  'check:api',
  'check:unused-code',
  'check:format',
  'check:packages',
  'generate:docs',
  'check:lint',
];

const { except = [], bail } = parseArgs({
  options: { except: { type: 'string', multiple: true }, bail: { type: 'boolean' } },
}).values;
const unknown = except.find((gate) => !GATES.includes(gate));
if (unknown !== undefined) {
  console.error(`--except takes one of ${GATES.join(', ')}; got ${unknown}`);
  process.exit(2);
}

const failed = [];
for (const gate of GATES.filter((one) => !except.includes(one))) {
  console.log(`\n==> ${gate}`);
  const started = process.uptime();
  const { status } = spawnSync('npm', ['run', '--silent', gate], {
    cwd: join(import.meta.dirname, '..'),
    stdio: 'inherit',
    shell: process.platform === 'win32',
  });
  if (status !== 0) failed.push(gate);
  console.log(
    `==> ${gate}: ${status === 0 ? 'ok' : 'FAILED'} after ${Math.round(process.uptime() - started)} s`,
  );
  if (bail && status !== 0) break;
}
if (failed.length > 0) console.error(`\nFailed: ${failed.map((gate) => `npm run ${gate}`).join(', ')}`);
process.exitCode = failed.length > 0 ? 1 : 0;
