// Finds the migrations that the packages ship, and compares them with the checksums in schema/checksums.txt.
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Dialect, MigrationSet } from '@quorate/sql';
import { prepareMigrations } from '../../packages/sql/src/core/migrations.js';

const root = join(import.meta.dirname, '../..');

export const DIALECTS = ['postgres', 'mysql', 'sqlite'] as const;
export const CHECKSUMS = join(root, 'schema/checksums.txt');

/** Every `export const …: MigrationSet` in the sources of the packages, by name. */
export async function shippedSets(): Promise<MigrationSet[]> {
  const sets = new Map<string, MigrationSet>();
  for (const name of readdirSync(join(root, 'packages'))) {
    const folder = join(root, 'packages', name, 'src');
    if (!existsSync(folder)) continue;
    for (const file of readdirSync(folder, { recursive: true, encoding: 'utf8' })) {
      if (!file.endsWith('.ts')) continue;
      const path = join(folder, file);
      for (const [, constant = ''] of readFileSync(path, 'utf8').matchAll(
        /^export const (\w+): MigrationSet\b/gm,
      )) {
        const exports = (await import(pathToFileURL(path).href)) as Record<string, MigrationSet>;
        const set = exports[constant];
        if (set !== undefined) sets.set(set.name, set);
      }
    }
  }
  return [...sets.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
}

/** The sets that run on a dialect. */
export function setsFor(dialect: Dialect, sets: readonly MigrationSet[]): MigrationSet[] {
  return sets.filter(({ migrations }) => migrations[0]?.sql[dialect] !== undefined);
}

/** The set as a release shipped it whose last migration was `id`. */
export function upTo(set: MigrationSet, id: number): MigrationSet {
  return { ...set, migrations: set.migrations.filter((one) => one.id <= id) };
}

/** One line per text that a database may have noted: set, dialect, id and checksum. */
export function checksumLines(sets: readonly MigrationSet[]): string[] {
  const lines = DIALECTS.flatMap((dialect) =>
    setsFor(dialect, sets).flatMap(({ name, migrations }) =>
      prepareMigrations(dialect, name, migrations).flatMap(({ id, checksum, earlier = [] }) => {
        const head = `${name} ${String(id).padStart(3, '0')} ${dialect}`;
        return [
          `${head} ${checksum}`,
          ...earlier.flatMap(([text, upgrade]) => [
            `${head} earlier ${text.checksum}`,
            `${head} upgrade ${upgrade.checksum}`,
          ]),
        ];
      }),
    ),
  );
  return lines.sort();
}

/** Pinned lines that no migration matches any more, and lines of migrations that are not pinned yet. */
export function compareWithPins(sets: readonly MigrationSet[]): { changed: string[]; unpinned: string[] } {
  const pinned = readFileSync(CHECKSUMS, 'utf8').split(/\r?\n/).filter(Boolean);
  const present = checksumLines(sets);
  return {
    changed: pinned.filter((line) => !present.includes(line)),
    unpinned: present.filter((line) => !pinned.includes(line)),
  };
}
