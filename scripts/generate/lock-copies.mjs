// The deprecated `@quorate/replicated-log/lock` needs the lock machine, whose source is in a package that depends on that one.
// An import would close a circle of packages, so embed.mjs writes copies, and its check fails when they are stale.
import { readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import ts from 'typescript';

const SOURCE = 'packages/distributed-lock/src';
const TARGET = 'packages/replicated-log/src/lock-copies';
const MODULES = [
  'core/lease-observer',
  'core/lock-format',
  'core/lock-table',
  'replicated-log/lease-keeper',
  'replicated-log/lock-machine',
];
/** The types of the contract that those modules use. */
const TYPES = /^(Claim(Grant|Id|Request|Result)|Lock(Mode|Status)|(Convert|Release|Renew)Result)$/;

const read = (module) => readFileSync(join(import.meta.dirname, '../..', SOURCE, `${module}.ts`), 'utf8');

const copy = (module, text) => [
  `${TARGET}/${basename(module)}.gen.ts`,
  `// Written by \`npm run generate\` from ${SOURCE}/${module}.ts. Edit that file.\n${text}`,
];

/** The copies, as pairs of path and text. */
export function lockCopies() {
  const contract = ts.createSourceFile('contract.ts', read('contract'), ts.ScriptTarget.Latest, true);
  const types = contract.statements.filter(({ name }) => TYPES.test(name?.text ?? ''));
  const withImportsOfCopies = (text) =>
    text
      .replaceAll(/from '\.[./\w-]*\/([\w-]+)\.js'/g, "from './$1.gen.js'")
      .replaceAll("from '@quorate/distributed-lock'", "from './contract.gen.js'");
  return [
    copy('contract', `${types.map((one) => one.getText(contract)).join('\n\n')}\n`),
    ...MODULES.map((module) => copy(module, withImportsOfCopies(read(module)))),
  ];
}
