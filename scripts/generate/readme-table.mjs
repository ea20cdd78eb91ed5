// Writes pages and tables that are generated from code or data. With --check it only compares them.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { format, resolveConfig } from 'prettier';

export function markdownTable(heads, rows) {
  return [heads, heads.map(() => '---'), ...rows].map((row) => `| ${row.join(' | ')} |`).join('\n');
}

/** Makes `text` the content of `file`, formatted if it is Markdown. */
export async function writeGenerated(file, text, script = 'generate') {
  const after = file.endsWith('.md')
    ? await format(text, { ...(await resolveConfig(file)), filepath: file })
    : text;
  if (existsSync(file) && readFileSync(file, 'utf8') === after) return;
  if (process.argv.includes('--check')) {
    console.error(`${file} differs from its source: run \`npm run ${script}\``);
    process.exitCode = 1;
  } else {
    writeFileSync(file, after);
    console.log(`${file}: written`);
  }
}

/** Puts `rows` below `heads` between `<!-- name: … -->` and `<!-- /name -->`. */
export async function writeTable(readme, name, heads, rows, script = 'generate') {
  await writeBlock(readme, name, markdownTable(heads, rows), script);
}

/** Puts `text` between `<!-- name: … -->` and `<!-- /name -->`. */
export async function writeBlock(readme, name, text, script = 'generate') {
  const [begin, end] = [`<!-- ${name}: written by \`npm run ${script}\` -->`, `<!-- /${name} -->`];
  const before = readFileSync(readme, 'utf8');
  const [from, to] = [before.indexOf(begin), before.indexOf(end)];
  if (from === -1 || to < from) throw new Error(`${readme} lacks ${begin} … ${end}`);
  await writeGenerated(readme, `${before.slice(0, from)}${begin}\n\n${text}\n\n${before.slice(to)}`, script);
}
