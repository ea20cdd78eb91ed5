// Rewrites the code blocks of a packed page, so that they run with the packages that its reader has installed.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { folderOf, manifestOf, root, withDependencies } from '../packed.mjs';
import { PART_IMPORTS, withParts } from './standalone-code.mjs';

const BLOCK = /^( *)```(?:ts|js)\b[^]*?^ *```/gm;
/** Captures the package and the subpath. */
const IMPORTED = /(?<=(?:from |import |import\(|require\()')(quorate|@quorate\/[\w-]+)(\/[^']*)?(?=')/g;
const ROOT_IMPORT = /^import (type )?\{([^}]*)\} from 'quorate';\n/gm;

/** The package of each name that `quorate` re-exports. */
const ORIGINS = new Map(
  [
    ...readFileSync(join(root, 'packages/quorate/src/index.ts'), 'utf8').matchAll(
      /\{([^}]*)\} from '(@.*)'/g,
    ),
  ].flatMap(([, list, origin]) => namesIn(list).map((name) => [name.replace('type ', ''), origin])),
);

/** A page for a reader who has installed only the package `name`. A block that needs more gets a note that says what. */
export function withCodeFor(name, text) {
  if (name === 'quorate') return text.replaceAll(BLOCK, withSubpathImports);

  const installed = withDependencies([name]);
  return text.replaceAll(BLOCK, (block, indent) => {
    const rewritten = withSmallImports(withoutFacade(block));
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

/** Replaces `quorate()` and its import with the small packages' parts, where that is possible. */
function withoutFacade(block) {
  const code = block.includes("from 'quorate';") ? withParts(block) : undefined;
  if (code === undefined) return block;

  const added = Object.entries(PART_IMPORTS)
    .map(([path, names]) =>
      importOf(
        names.filter((name) => new RegExp(`[ (]${name}[(<)]`).test(code)),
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
