// @tier slow
// The type checker covers the source alone. Tests of types are checked here: files that use `expectTypeOf` as a whole,
// and elsewhere each `ts-expect-error`.
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { compilerFolder, typeErrorsOf } from '../type-errors.js';

const root = join(import.meta.dirname, '../..');

function typeTests(): string[] {
  const folders = ['packages', 'examples'].flatMap((group) =>
    readdirSync(join(root, group), { withFileTypes: true })
      .filter((one) => one.isDirectory() && readdirSync(join(root, group, one.name)).includes('test'))
      .map(({ name }) => join(root, group, name, 'test')),
  );
  return folders
    .flatMap((folder) =>
      readdirSync(folder, { recursive: true, encoding: 'utf8' }).map((file) => join(folder, file)),
    )
    .filter(
      (file) => file.endsWith('.test.ts') && /expectTypeOf|@ts-expect-error/.test(readFileSync(file, 'utf8')),
    );
}

it('the expectations about types hold, and wrong ones are noticed', () => {
  const folder = compilerFolder();
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const [wrongType, noError] = [join(folder, 'wrong-type.mts'), join(folder, 'no-error.mts')];
  writeFileSync(
    wrongType,
    `import { expectTypeOf } from 'vitest';\nexpectTypeOf(1).toEqualTypeOf<string>();`,
  );
  writeFileSync(noError, `// @ts-expect-error\nexport const fine = 1;`);
  const files = [...typeTests(), wrongType, noError];
  expect(files.length).toBeGreaterThan(4);
  const errors = typeErrorsOf(...files);
  expect(errors.slice(-2).map(({ length }) => length)).toEqual([1, 1]);
  expect(errors.slice(0, -2).flat()).toEqual([]);
});
