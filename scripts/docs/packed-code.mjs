// Rewrites the code blocks of a packed page, so that they run with the packages that its reader has installed.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { folderOf, manifestOf, root, withDependencies } from '../packed.mjs';

const BLOCK = /^( *)```(?:ts|js)\b[^]*?^ *```/gm;
/** Captures the package and the subpath. */
const IMPORTED = /(?<=(?:from |import |import\(|require\()')(quorate|@quorate\/[\w-]+)(\/[^']*)?(?=')/g;
const ROOT_IMPORT = /^import (type )?\{([^}]*)\} from 'quorate';\n/gm;
/** A call of `quorate()` that has no options but its definitions, which are captured. */
const PLAIN_SETUP =
  /^const q = await quorate\(\{ db: pool, schema: 'quorate'(?:, (?:tasks|sagas): (\[.*\]))? \}\);$/m;

/** The package of each name that `quorate` re-exports. */
const ORIGINS = new Map(
  [
    ...readFileSync(join(root, 'packages/quorate/src/index.ts'), 'utf8').matchAll(
      /\{([^}]*)\} from '(@.*)'/g,
    ),
  ].flatMap(([, list, origin]) => namesIn(list).map((name) => [name.replace('type ', ''), origin])),
);

/** For each package that has one, the replacement of a plain `quorate()`: its setup, the members of `q`, and the names that these need. */
const STANDALONE = {
  'tcc-saga': {
    setup: (block, definitions = '[]') => [
      'await migrate(db, tccSagaSchema);',
      ...(/barrier\(|twoPhaseMessage/.test(block) ? ['await migrate(db, barrierSchema);'] : []),
      `const coordinator = createCoordinator({ db, definitions: ${definitions} });`,
      'await coordinator.start();',
    ],
    members: {
      db: 'db',
      coordinator: 'coordinator',
      'task(': 'taskClient(coordinator, ',
      'close(': 'coordinator.close(',
    },
    imports: { '@quorate/tcc-saga': ['barrierSchema', 'createCoordinator', 'taskClient', 'tccSagaSchema'] },
  },
  'distributed-lock': {
    setup: () => ['await migrate(db, lockSchema);', 'const locks = createLocks(leaseRowBackend(db));'],
    members: { db: 'db', locks: 'locks', 'once(': 'once(locks, ', 'close(': 'locks.close(' },
    imports: {
      '@quorate/distributed-lock': ['createLocks'],
      '@quorate/distributed-lock/cron': ['once'],
      '@quorate/distributed-lock/postgres': ['leaseRowBackend', 'lockSchema'],
    },
  },
};

/** A page for a reader who has installed only the package `name`. A block that needs more gets a note that says what. */
export function withCodeFor(name, text) {
  if (name === 'quorate') return text.replaceAll(BLOCK, withSubpathImports);

  const installed = withDependencies([name]);
  return text.replaceAll(BLOCK, (block, indent) => {
    const rewritten = withSmallImports(withoutFacade(block, STANDALONE[name]));
    const missing = packagesIn(rewritten).filter((one) => !installed.includes(one));
    if (missing.includes('quorate'))
      return `${indent}_This example needs the package \`quorate\`._\n\n${block}`;
    const list = missing.map((one) => `\`${manifestOf(one).name}\``).join(', ');
    return list ? `${indent}_This example also needs ${list}._\n\n${rewritten}` : rewritten;
  });
}

function withSubpathImports(block) {
  return block.replaceAll(IMPORTED, (path) => path.replace('@', ''));
}

/** Replaces `quorate()` with the package's own parts, unless the block uses more of it than those. */
function withoutFacade(block, standalone) {
  if (standalone === undefined || !PLAIN_SETUP.test(block)) return block;
  const { setup, members, imports } = standalone;
  const code = block
    .replace(PLAIN_SETUP, (_, definitions) =>
      ["const db = pgDatabase(pool, { schema: 'quorate' });", ...setup(block, definitions)].join('\n'),
    )
    .replaceAll(/\bq\.(\w+\(?)/g, (use, member) => members[member] ?? use);
  if (/\bq\b|\bquorate[(<]/.test(code)) return block;

  const added = Object.entries({ '@quorate/sql': ['migrate'], '@quorate/sql/pg': ['pgDatabase'], ...imports })
    .map(([path, names]) =>
      importOf(
        names.filter((name) => code.includes(name)),
        path,
      ),
    )
    .join('');
  return code.replace(
    ROOT_IMPORT,
    (_, _type, list) =>
      added +
      importOf(
        namesIn(list).filter((name) => name !== 'quorate'),
        'quorate',
      ),
  );
}

/** Imports each name from the small package that has it, with one statement for each module. */
function withSmallImports(block) {
  const modules = new Map();
  const statement = /^import (type )?\{([^}]*)\} from '(@?quorate[^']*)';\n/gm;
  const renamed = block.replaceAll(IMPORTED, (path) =>
    path.replace(/^quorate\/(?!(?:testing|cli|nestjs)$)/, '@$&'),
  );
  for (const [, type = '', list, path] of renamed.matchAll(statement))
    for (const name of namesIn(list)) {
      const origin = path === 'quorate' ? (ORIGINS.get(name.replace('type ', '')) ?? path) : path;
      modules.set(origin, [...(modules.get(origin) ?? []), type + name]);
    }
  const first = renamed.search(statement);
  const merged = [...modules].map(([path, names]) => importOf([...new Set(names)], path)).join('');
  return renamed.replaceAll(statement, (_, _type, _list, _path, at) => (at === first ? merged : ''));
}

function importOf(names, path) {
  if (names.length === 0) return '';
  const line = `import { ${names.join(', ')} } from '${path}';`;
  return line.length <= 80 ? `${line}\n` : `import {\n  ${names.join(',\n  ')},\n} from '${path}';\n`;
}

function namesIn(list) {
  return list.match(/\w[\w ]*\w/g) ?? [];
}

function packagesIn(block) {
  return [...new Set([...block.matchAll(IMPORTED)].map(([, name]) => folderOf(name)))];
}
