// Cuts the declarations of a package down to those that its entry points need. A module often holds one public type beside
// functions and classes that only the package itself uses.
import { posix } from 'node:path';
import ts from 'typescript';

/** Stands for every export of a module. */
const ALL = '*';

/**
 * Gives the text of each module that `entries` need, without the statements that they do not. What only `/internal` needs loses its
 * doc comments. `textOf` gives the declarations of a module, which is named by its path below `src`, without an ending.
 */
export function usedDeclarations(entries, textOf) {
  const modules = new Map();
  const parsed = (module) => {
    if (!modules.has(module)) modules.set(module, parse(module, textOf(module)));
    return modules.get(module);
  };
  const documented = needed(
    entries.filter((entry) => entry !== 'internal'),
    parsed,
  );
  const kept = needed(entries, parsed);
  const textOfStatement = ({ node, parts }) => {
    const [text, used] = [node.getFullText(), parts.filter((part) => kept.has(part))];
    if (used.length === 0) return '';
    const list = parts[0].element?.parent;
    if (list !== undefined)
      return (
        node
          .getText()
          .replace(list.getText(), `{ ${used.map((part) => part.element.getText()).join(', ')} }`) + '\n'
      );
    return `${(documented.has(parts[0]) ? text : withoutDocs(node)).trim()}\n`;
  };
  return new Map(
    [...modules].map(([module, statements]) => [
      module,
      // Without the empty export, a file of declarations would export what it only declares, or not be a module at all.
      `${statements.map(textOfStatement).join('')}export {};\n`,
    ]),
  );
}

/** The parts of statements that the exports of `entries` refer to, directly or not. */
function needed(entries, parsed) {
  const found = new Set();
  const asked = new Set();
  const take = (module, part) => {
    if (found.has(part)) return;
    found.add(part);
    for (const [from, name] of part.imports) ask(from, name);
    for (const other of partsOf(module)) if (part.mentions.has(other.local)) take(module, other);
  };
  const partsOf = (module) => parsed(module).flatMap(({ parts }) => parts);
  const ask = (module, name) => {
    if (asked.has(`${module} ${name}`)) return;
    asked.add(`${module} ${name}`);
    for (const part of partsOf(module))
      if (part.always || (part.exported !== undefined && [ALL, part.exported].includes(name)))
        take(module, part);
  };
  for (const entry of entries) ask(entry, ALL);
  return found;
}

/**
 * The statements of a module, each with its parts: the elements of a list of imports or exports, or else the whole statement.
 * A part has the name that it declares (`local`) and exports, the names that it `mentions`, and what it `imports` from neighbours.
 */
function parse(module, text) {
  const neighbour = (specifier, name) =>
    specifier?.text.startsWith('.')
      ? [[posix.join(posix.dirname(module), specifier.text.replace(/\.[jt]s$/, '')), name]]
      : [];
  const whole = (node) => {
    const part = { mentions: new Set(), imports: neighbour(node.moduleSpecifier, ALL) };
    const visit = (child) => {
      if (ts.isIdentifier(child)) part.mentions.add(child.text);
      if (ts.isImportTypeNode(child))
        part.imports.push(
          ...neighbour(child.argument.literal, child.qualifier?.getText().split('.')[0] ?? ALL),
        );
      ts.forEachChild(child, visit);
    };
    visit(node);
    const { declarations = [node] } = node.declarationList ?? {};
    const [{ name }] = declarations;
    // Whatever has no single name stays, such as `export *` and `declare global`.
    if (name === undefined || declarations.length > 1 || ts.isModuleDeclaration(node))
      return { ...part, always: true };
    const isExported = node.modifiers?.some(({ kind }) => kind === ts.SyntaxKind.ExportKeyword);
    return { ...part, local: name.text, exported: isExported ? name.text : undefined };
  };
  const partsOf = (node) => {
    const list =
      node.importClause?.name === undefined
        ? (node.importClause?.namedBindings ?? node.exportClause)
        : undefined;
    if (list?.elements === undefined) return [whole(node)];
    return list.elements.map((element) => {
      const original = (element.propertyName ?? element.name).text;
      return {
        element,
        [ts.isImportDeclaration(node) ? 'local' : 'exported']: element.name.text,
        mentions: new Set(node.moduleSpecifier === undefined ? [original] : []),
        imports: neighbour(node.moduleSpecifier, original),
      };
    });
  };
  const { statements } = ts.createSourceFile(`${module}.d.ts`, text, ts.ScriptTarget.Latest, true);
  return statements.map((node) => ({ node, parts: partsOf(node) }));
}

const printer = ts.createPrinter({ removeComments: true });
const withoutDocs = (node) => printer.printNode(ts.EmitHint.Unspecified, node, node.getSourceFile());
