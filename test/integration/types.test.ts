// The type checker covers the source alone. Tests of types are checked here: files that use `expectTypeOf` as a whole,
// and elsewhere each `ts-expect-error`.
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';

const root = join(import.meta.dirname, '../..');
const UNUSED_EXPECTATION = 'error TS2578';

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
  mkdirSync(join(root, 'node_modules/.cache'), { recursive: true });
  const folder = mkdtempSync(join(root, 'node_modules/.cache/types-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const [wrongType, noError] = [join(folder, 'wrong-type.mts'), join(folder, 'no-error.mts')];
  writeFileSync(
    wrongType,
    `import { expectTypeOf } from 'vitest';\nexpectTypeOf(1).toEqualTypeOf<string>();`,
  );
  writeFileSync(noError, `// @ts-expect-error\nexport const fine = 1;`);
  const files = [...typeTests(), wrongType, noError];
  expect(files.length).toBeGreaterThan(4);
  const config = {
    extends: join(root, 'tsconfig.json'),
    compilerOptions: { incremental: false, tsBuildInfoFile: null },
    include: [],
    files,
  };
  writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify(config));

  const compiler = join(root, 'node_modules/typescript7/bin/tsc');
  const { stdout } = spawnSync(process.execPath, [compiler, '-p', folder, '--pretty', 'false'], {
    cwd: root,
    encoding: 'utf8',
  });

  const failures = (file: string): string[] => {
    const errors = stdout.split('\n').filter((line) => line.startsWith(`${relative(root, file)}(`));
    const isWhole = readFileSync(file, 'utf8').includes('expectTypeOf');
    return errors.filter((line) => isWhole || line.includes(UNUSED_EXPECTATION));
  };
  expect([failures(wrongType).length, failures(noError).length], stdout).toEqual([1, 1]);
  expect(files.slice(0, -2).flatMap(failures)).toEqual([]);
});
