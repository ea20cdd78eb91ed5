// An import may only go to a floor below one's own. The floor of a package is the field `quorate.floor` of its
// package.json; docs/architecture.md explains them, and a test keeps the two in step.
// `quorate.folders` does the same within a package: each line names the folders and files of `src` on one floor, the lowest first.
// Folders that are joined by `+` count as one, and may import each other.
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join, relative, sep } from 'node:path';

const root = join(import.meta.dirname, '..');
const manifests = new Map();

function manifestIn(folder) {
  if (!manifests.has(folder)) {
    const file = join(folder, 'package.json');
    manifests.set(folder, existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')) : undefined);
  }
  return manifests.get(folder);
}

/** The workspace folder that holds a file: packages/x or examples/x. */
function workspaceOf(file) {
  const [kind, name] = relative(root, file).split(sep);
  return (kind === 'packages' || kind === 'examples') && name !== undefined
    ? join(root, kind, name)
    : undefined;
}

/** The entry of `quorate.folders` that a file lies in, with its floor. Other files directly in `src`, the entries, are on top. */
function placeOf(file, workspace, folders) {
  const steps = relative(join(workspace, 'src'), file)
    .replace(/\.[jt]s$/, '')
    .split(sep);
  for (let depth = steps.length; depth > 0; depth--) {
    const name = steps.slice(0, depth).join('/');
    for (const [floor, line] of folders.entries()) {
      const entry = line.split(' ').find((one) => one.split('+').includes(name));
      if (entry !== undefined) return { name: entry, floor };
    }
  }
  return { name: steps[0], floor: steps.length === 1 ? folders.length : undefined };
}

/** Whether a test or benchmark imports a test's helper from a package below its own. */
function sharesTestHelper(from, to) {
  const partOf = (file) => relative(workspaceOf(file), file).split(sep)[0];
  const floorOf = (file) => manifestIn(workspaceOf(file))?.quorate?.floor;
  return ['test', 'bench'].includes(partOf(from)) && partOf(to) === 'test' && floorOf(to) < floorOf(from);
}

export const floors = {
  meta: {
    type: 'problem',
    docs: { description: 'forbid imports that do not go down a floor' },
    schema: [],
    messages: {
      climbs:
        '{{to}} is on floor {{toFloor}}: {{from}} on floor {{fromFloor}} may only import from floors below its own. ' +
        'Take a small interface instead, or join the two one floor up (docs/architecture.md).',
      noFloor: '{{name}} has no "quorate": { "floor": n } in its package.json.',
      climbsFolder: 'src/{{to}} is not below src/{{from}}; see "quorate.folders" in the package.json.',
      noFolder: 'src/{{name}} is missing from "quorate.folders" in the package.json.',
      leaves: 'This path leaves the package: import {{to}} by its name.',
      undeclared: '{{to}} is not among the dependencies of {{from}}: it would be bundled silently.',
    },
  },
  create(context) {
    const folder = workspaceOf(context.filename);
    const own = folder && manifestIn(folder);
    if (!own) return {};
    const inSource =
      relative(folder, context.filename).split(sep)[0] === 'src' &&
      own.private !== true &&
      !folder.includes('examples');

    function checkFolders(node, imported) {
      const [from, to] = [context.filename, imported].map((file) =>
        placeOf(file, folder, own.quorate.folders),
      );
      const unlisted = [from, to].find(({ floor }) => floor === undefined);
      if (unlisted) context.report({ node, messageId: 'noFolder', data: { name: unlisted.name } });
      else if (to.name !== from.name && to.floor >= from.floor)
        context.report({ node, messageId: 'climbsFolder', data: { from: from.name, to: to.name } });
    }

    function check(node, isType = false) {
      const specifier = node?.value;
      if (typeof specifier !== 'string') return;
      if (specifier.startsWith('.')) {
        const imported = join(dirname(context.filename), specifier);
        const target = workspaceOf(imported);
        if (target === folder) {
          if (inSource && own.quorate?.folders) checkFolders(node, imported);
        } else if (target !== undefined && !sharesTestHelper(context.filename, imported)) {
          context.report({ node, messageId: 'leaves', data: { to: manifestIn(target)?.name ?? target } });
        }
        return;
      }
      // Tests may reach for any package; what is published may not.
      const match = /^@quorate\/([^/]+)/.exec(specifier);
      if (!match || !inSource) return;
      const [to, name] = match;
      if (to === own.name) return;
      const other = manifestIn(join(root, 'packages', name));
      const fromFloor = own.quorate?.floor;
      const toFloor = other?.quorate?.floor;
      if (fromFloor === undefined || toFloor === undefined) {
        context.report({
          node,
          messageId: 'noFloor',
          data: { name: fromFloor === undefined ? own.name : to },
        });
      } else if (toFloor >= fromFloor) {
        context.report({ node, messageId: 'climbs', data: { to, toFloor, from: own.name, fromFloor } });
      }
      // Types leave nothing in the bundle.
      const declared = { ...own.dependencies, ...own.peerDependencies, ...(isType && own.devDependencies) };
      if (!declared[to]) {
        context.report({ node, messageId: 'undeclared', data: { to, from: own.name } });
      }
    }

    return {
      ImportDeclaration: (node) => check(node.source, node.importKind === 'type'),
      ExportAllDeclaration: (node) => check(node.source),
      ExportNamedDeclaration: (node) => check(node.source),
      ImportExpression: (node) => check(node.source),
      TSImportType: (node) => check(node.source ?? node.argument?.literal),
    };
  },
};
