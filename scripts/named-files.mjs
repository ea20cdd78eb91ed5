// Finds the names by which one file can refer to others: its imports, and strings that look like paths.
import { createRequire } from 'node:module';

const ts = createRequire(import.meta.url)('typescript');

/** A string that can be an import or a path; `${…}` in it stands for anything. */
const NAME = /['"`]((?:[\w@./-]|\$\{[^}]*\})+)['"`]/g;
const PACKAGE = /^(?:@quorate\/|quorate(?:\/|$))/;
/** An import within text, as in a snippet or in a program that a test writes. */
const IMPORT = /\b(?:from|import|require)\s*\(?\\?['"`]([\w@./-]+)/g;
const LOADER = /(?:^import|require|Require\(.*\)|\.resolve)$/;
const PUBLISHED = /^packages\/[^/]+\/src\//;

/** Returns the `names` that a file uses when it runs, and the modules whose `types` alone it imports. Comments name nothing. */
export function namesIn(file, text) {
  if (file.endsWith('.md')) return { names: matches(text, IMPORT), types: [] };
  const found = { names: [], types: [] };
  const source = ts.createSourceFile(file, text, {
    languageVersion: ts.ScriptTarget.Latest,
    jsDocParsingMode: ts.JSDocParsingMode.ParseNone,
  });
  const visit = (node) => {
    if (node.moduleSpecifier !== undefined) {
      found[(node.importClause ?? node).isTypeOnly ? 'types' : 'names'].push(node.moduleSpecifier.text);
    } else if (ts.isImportTypeNode(node)) {
      found.types.push(node.argument.literal.text);
    } else if (isLoad(node, source)) {
      found.names.push(node.arguments[0].text);
    } else {
      if (ts.isStringLiteralLike(node) || ts.isTemplateExpression(node))
        found.names.push(...inString(file, node.getText(source)));
      ts.forEachChild(node, visit);
    }
  };
  visit(source);
  return found;
}

function isLoad(node, source) {
  if (!ts.isCallExpression(node) || node.arguments.length !== 1) return false;
  return ts.isStringLiteralLike(node.arguments[0]) && LOADER.test(node.expression.getText(source));
}

/** A package's source names other packages and pages only in messages. Tests and scripts also pass them to programs and bundlers. */
function inString(file, text) {
  const names = matches(text, NAME);
  if (PUBLISHED.test(file)) return names.filter((name) => !PACKAGE.test(name) && !name.endsWith('.md'));
  // By itself, the word is mostly the name of a schema or of the command.
  return [...names.filter((name) => name !== 'quorate'), ...matches(text, IMPORT)];
}

function matches(text, pattern) {
  return Array.from(text.matchAll(pattern), ([, name]) => name);
}
