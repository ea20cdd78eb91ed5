// Writes a README table that is generated from code, between two comments. With --check it only compares the table.
import { readFileSync, writeFileSync } from 'node:fs';
import { format, resolveConfig } from 'prettier';

/** Puts `rows` below `heads` between `<!-- name: … -->` and `<!-- /name -->`. */
export async function writeTable(readme, name, heads, rows, script = 'embed') {
  const [begin, end] = [`<!-- ${name}: written by \`npm run ${script}\` -->`, `<!-- /${name} -->`];
  const table = [heads, heads.map(() => '---'), ...rows].map((row) => `| ${row.join(' | ')} |`).join('\n');
  const before = readFileSync(readme, 'utf8');
  const [from, to] = [before.indexOf(begin), before.indexOf(end)];
  if (from === -1 || to < from) throw new Error(`${readme} lacks ${begin} … ${end}`);
  const text = `${before.slice(0, from)}${begin}\n\n${table}\n\n${before.slice(to)}`;
  const after = await format(text, { ...(await resolveConfig(readme)), filepath: readme });
  if (after === before) return;
  if (process.argv.includes('--check')) {
    console.error(`${readme}: the table of ${name} is stale: run \`npm run ${script}\``);
    process.exitCode = 1;
  } else {
    writeFileSync(readme, after);
    console.log(`${readme}: ${rows.length} ${name}`);
  }
}
