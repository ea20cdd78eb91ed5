// The sizes in docs/reference/limits.md: the first program of each main README, bundled and minified without its database client.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { build } from 'esbuild';
import { OWN_MAX_KB } from '../installs/sizes.mjs';
import { root } from '../packed.mjs';
import { markdownTable, writeBlock } from './readme-table.mjs';

const PAGE = join(root, 'docs/reference/limits.md');
/** A figure stays while it is this close to the truth, so that most changes of the source leave the page alone. */
const TOLERANCE = 0.05;
const PROGRAMS = {
  'hash-ring': 'a ring and a plan of moves',
  'distributed-lock': 'a lock on Redis',
  'outbox-and-event-sync': 'an outbox, a relay and an inbox',
  'tcc-saga': 'TCC on PostgreSQL',
  'paxos-core': 'a key-value store over TCP',
  'raft-core': 'a key-value store over TCP',
  'replication-adapters': 'replicas on PostgreSQL',
};

/** The size of the first program in a folder's README. The page has its current figure after `label`. */
async function sizeOf(folder, label) {
  const [, contents] = /```ts\n([^]*?)```/.exec(readFileSync(join(root, folder, 'README.md'), 'utf8'));
  const { outputFiles } = await build({
    stdin: { contents, loader: 'ts', resolveDir: root },
    bundle: true,
    minify: true,
    platform: 'node',
    format: 'esm',
    conditions: ['@quorate/source'],
    external: ['pg', 'ioredis'],
    write: false,
  });
  const measured = Math.round(outputFiles[0].contents.length / 1_000);
  const figure = new RegExp(`${label}.*? ([\\d,]+) kB`).exec(readFileSync(PAGE, 'utf8'))?.[1];
  const stated = Number(figure?.replaceAll(',', ''));
  const kilobytes = Math.abs(stated / measured - 1) <= TOLERANCE ? stated : measured;
  return `${kilobytes.toLocaleString('en')} kB`;
}

const rows = [];
for (const [name, program] of Object.entries(PROGRAMS)) {
  const label = `\`@quorate/${name}\``;
  rows.push([label, program, await sizeOf(`packages/${name}`, label)]);
}
await writeBlock(
  PAGE,
  'sizes',
  `\`quorate\` installs at most ${OWN_MAX_KB.quorate / 1_000} MB with its libraries and its manual.
The README's service, bundled and minified, is about ${await sizeOf('.', 'bundled and minified')}.
For less, import only the [packages that you use](../start.md#one-package-alone). These sizes leave out the database client:

${markdownTable(['Package', 'The first program of its README', 'Minified bundle'], rows)}`,
);
