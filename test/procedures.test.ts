// Each procedure of the manual and its drill name each other, and the index lists every procedure.
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { expect, it } from 'vitest';
import { pages } from '../docs/.vitepress/pages.mjs';
import { drillNotice, drillsOf } from '../scripts/changed-drills.mjs';
import { ELSEWHERE } from './procedures/elsewhere.js';
import { root, sectionsOf } from './procedures/harness/sections.js';

const INDEX = 'docs/guides/procedures.md';
const read = (path: string): string => readFileSync(join(root, path), 'utf8');
const captures = (text: string, pattern: RegExp): string[] =>
  [...text.matchAll(pattern)].map(([, one]) => one);
const sorted = (texts: readonly string[]): string[] => [...new Set(texts)].sort();

const procedures = pages
  .flatMap((page: string) => sectionsOf(page))
  .filter(({ text }) => /^<!-- (no )?drill: \S.* -->$/m.test(text));
const drills = readdirSync(join(root, 'test/procedures'))
  .filter((name) => name.endsWith('.test.ts'))
  .map((name) => `test/procedures/${name}`);
const proceduresOf = (drill: string): string[] => captures(read(drill), /\bprocedure\(\s*'([^']+)'/g);

it('a procedure and its drill name each other', () => {
  const byPages = procedures.flatMap(({ address, text }) =>
    captures(text, /^<!-- drill: (.*) -->$/gm).map((file) => `${address}: ${file}`),
  );
  const byDrills = [
    ...drills.flatMap((file) => proceduresOf(file).map((address) => `${address}: ${file}`)),
    ...ELSEWHERE.map(({ procedure, file }) => `${procedure}: ${file}`),
  ];
  expect(byPages).not.toEqual([]);
  expect(sorted(byPages)).toEqual(sorted(byDrills));
});

it('each drill names a procedure, and stays out of the quick tier', () => {
  expect(drills.filter((file) => proceduresOf(file).length === 0)).toEqual([]);
  expect(drills.filter((file) => !/^\/\/ @tier (slow|night)\n/.test(read(file)))).toEqual([]);
});

it('the drills outside the folder exist', () => {
  const exists = (file: string, name: string) => existsSync(join(root, file)) && read(file).includes(name);
  expect(ELSEWHERE.filter(({ file, name }) => !exists(file, name))).toEqual([]);
});

it('--changed names the drills of a changed page, with their command', () => {
  const changed = ['docs/tcc-saga/task-queues.md', 'docs/upgrading.md', 'docs/deleted.md', 'package.json'];
  expect(drillNotice(drillsOf(root, changed)).split('\n').slice(1)).toEqual([
    '  TEST_TIER=night npm test -- test/procedures/empty-a-queue.test.ts',
    expect.stringContaining('test/chaos/run.ts'),
  ]);
  expect(drillNotice(drillsOf(root, ['docs/internals/testing.md']))).toBe('');
  expect(drillsOf(root, pages)).toEqual(expect.arrayContaining(drills));
});

it('the index lists all procedures, and nothing else', () => {
  const listed = captures(read(INDEX), /^- \[[^\]]*\]\(([^)]+)\)/gm).map((link) =>
    posix.join(posix.dirname(INDEX), link),
  );
  expect(sorted(listed)).toEqual(sorted(procedures.map(({ address }) => address)));
});
