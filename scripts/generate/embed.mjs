// SQL and Lua are kept in files, so that they can be reviewed. This writes their content into a TypeScript module
// beside them, so that a package also works when it is bundled:
// src/sql/*.sql -> src/sql.gen.ts, src/lua/*.lua -> src/lua.gen.ts, and the inspector's page/ -> src/web.gen.ts.
// It also updates the `typesVersions` of each published package, through which TypeScript finds the types of subpaths
// if it does not read `exports` (`"module": "commonjs"`), and what READMEs show of the code.
// It copies the repository's address from the root manifest to the packages, so that a registry can resolve the links of a README.
// `npm run generate` writes; `npm run check:generated` fails when something is stale.
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { REPOSITORY } from '../../docs/.vitepress/pages.mjs';
import { inspectorPage } from './inspector-page.mjs';
import { lockCopies } from './lock-copies.mjs';

const root = join(import.meta.dirname, '../..');
const check = process.argv.includes('--check');
let stale = 0;

/** Writes a generated file or, with --check, counts it as stale. */
function keep(file, text, what) {
  if (existsSync(join(root, file)) && readFileSync(join(root, file), 'utf8') === text) return;
  if (check) {
    console.error(`${file} is stale: run \`npm run generate\``);
    stale++;
  } else {
    writeFileSync(join(root, file), text);
    console.log(`${file}: ${what}`);
  }
}

for (const name of readdirSync(join(root, 'packages'))) {
  const file = `packages/${name}/package.json`;
  if (!existsSync(join(root, file))) continue;
  const manifest = JSON.parse(readFileSync(join(root, file), 'utf8'));
  if (manifest.private === true) continue;
  const types = Object.entries(manifest.exports).flatMap(([path, target]) =>
    path === '.' || typeof target === 'string' ? [] : [[path.slice(2), [target.require.types]]],
  );
  // A pattern also catches the file that `types` names, which must then be found where it is.
  for (const [path, places] of types) if (path === '*') places.push('./*');
  const ordered = {};
  for (const [key, value] of Object.entries(manifest)) {
    if (key === 'exports' && types.length > 0) ordered.typesVersions = { '*': Object.fromEntries(types) };
    if (key !== 'typesVersions') ordered[key] = value;
  }
  ordered.repository = REPOSITORY
    ? { type: 'git', url: `git+${REPOSITORY}.git`, directory: `packages/${name}` }
    : undefined;
  keep(file, `${JSON.stringify(ordered, null, 2)}\n`, 'the types of subpaths, and the repository');
}

for (const name of readdirSync(join(root, 'packages'))) {
  for (const path of ['src/sql', 'src/lua', 'src/postgres/sql']) {
    const kind = basename(path);
    const folder = join(root, 'packages', name, path);
    if (!existsSync(folder)) continue;
    const files = readdirSync(folder)
      .filter((file) => file.endsWith(`.${kind}`))
      .sort();
    const entries = files.map((file) => {
      const text = readFileSync(join(folder, file), 'utf8').trimEnd();
      const escaped = text.replaceAll('\\', '\\\\').replaceAll('`', '\\`').replaceAll('${', '\\${');
      return `  '${file.slice(0, -kind.length - 1)}': \`${escaped}\`,\n`;
    });
    const module = `// Written by \`npm run generate\` from ${path}/. Edit those files.\nexport const ${kind} = {\n${entries.join('')}} as const;\n`;
    keep(`packages/${name}/${path}.gen.ts`, module, `${files.length} files`);
  }
}

keep('packages/inspector/src/web.gen.ts', inspectorPage(), 'the page');
for (const [file, text] of lockCopies()) keep(file, text, 'a copy');

// The differences between two programs, which READMEs of examples show: `<!-- diff: BEFORE AFTER -->` … `<!-- /diff -->`.
for (const name of readdirSync(join(root, 'examples'))) {
  const readme = `examples/${name}/README.md`;
  if (!existsSync(join(root, readme))) continue;
  const page = readFileSync(join(root, readme), 'utf8');
  const text = page.replaceAll(
    /(<!-- diff: (\S+) (\S+) -->\n).*?(<!-- \/diff -->)/gs,
    (_, begin, before, after, end) => {
      const { stdout } = spawnSync(
        'git',
        ['diff', '--no-index', '--no-color', '--unified=1', '--diff-algorithm=histogram', before, after],
        { cwd: join(root, 'examples', name), encoding: 'utf8' },
      );
      const changes = stdout
        .slice(stdout.indexOf('\n@@') + 1)
        .replaceAll(/^@@.*$/gm, '@@')
        .replaceAll(/^ $/gm, '');
      return `${begin}\n\`\`\`diff\n${changes}\`\`\`\n\n${end}`;
    },
  );
  keep(readme, text, 'differences');
}

// Tables that are generated from sources need the loader of TypeScript.
for (const table of [
  'lock-backends.mjs',
  'replication-modes.mjs',
  'transport-links.mjs',
  'config-backends.mjs',
  'bundle-sizes.mjs',
  '../bench/page.mjs',
]) {
  const script = join(import.meta.dirname, table);
  const { status } = spawnSync(
    process.execPath,
    ['--conditions=@quorate/source', '--import', 'tsx', script, ...process.argv.slice(2)],
    { stdio: 'inherit', cwd: root },
  );
  if (status !== 0) stale++;
}
process.exitCode = stale > 0 ? 1 : 0;
