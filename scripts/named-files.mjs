// Finds the names by which one file can refer to others: its imports, and strings that look like paths.
import { parseSync } from 'vite';

/** A string that can be an import or a path; `${…}` in it stands for anything. */
const NAME = /['"`]((?:[\w@./-]|\$\{[^}]*\})+)(?=['"`])/g;
const PACKAGE = /^(?:@quorate\/|quorate(?:\/|$))/;
/** An import within text, as in a snippet or in a program that a test writes. */
const IMPORT = /\b(?:from|import|require|resolve)\s*\(?\\?['"`]([\w@./-]+)/g;
const OF_TYPES = /^(?:import|export) type\b/;
const PUBLISHED = /^packages\/[^/]+\/src\//;

/** Returns the `names` that a file uses when it runs, and the modules whose `types` alone it imports. Comments name nothing. */
export function namesIn(file, text) {
  if (file.endsWith('.md')) return { names: matches(text, IMPORT), types: [] };
  // The syntax tree is not asked for: to hand it over takes many times as long as to parse.
  const { module, comments } = parseSync(file, text);
  const statements = [
    ...module.staticImports,
    ...module.staticExports.flatMap(({ start, end, entries }) => {
      const { moduleRequest } = entries.find((entry) => entry.moduleRequest !== null) ?? {};
      return moduleRequest === undefined ? [] : [{ start, end, moduleRequest }];
    }),
  ];
  const found = {
    names: module.dynamicImports.flatMap(({ moduleRequest: { start, end } }) =>
      matches(text.slice(start, end), NAME),
    ),
    types: [],
  };
  for (const { start, end, moduleRequest } of statements)
    found[OF_TYPES.test(text.slice(start, end)) ? 'types' : 'names'].push(moduleRequest.value);
  found.names.push(...inStrings(file, without(text, [...statements, ...comments])));
  return found;
}

function without(text, spans) {
  let rest = '';
  let from = 0;
  for (const { start, end } of spans.toSorted((a, b) => a.start - b.start)) {
    rest += `${text.slice(from, start)} `;
    from = Math.max(from, end);
  }
  return rest + text.slice(from);
}

/** A package's source names other packages and pages only in messages. Tests and scripts also pass them to programs and bundlers. */
function inStrings(file, code) {
  const names = matches(code, NAME);
  if (PUBLISHED.test(file)) return names.filter((name) => !PACKAGE.test(name) && !name.endsWith('.md'));
  // By itself, the word is mostly the name of a schema or of the command.
  return [...names.filter((name) => name !== 'quorate'), ...matches(code, IMPORT)];
}

function matches(text, pattern) {
  return Array.from(text.matchAll(pattern), ([, name]) => name);
}
