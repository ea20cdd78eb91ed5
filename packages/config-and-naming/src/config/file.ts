import { mkdir, open, readFile, rename } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { CopyStore, Layer } from '@quorate/config-and-naming';
import { valueOf } from '../core/rollout.js';
import { type DescribedLayer, nearest, spelling } from './layers.js';
import { readValuesFile } from './values-file.js';

/**
 * Keeps the last copy in a file, which is replaced as a whole. Give each process a file of its own, on a disk that is there
 * after a restart.
 */
export function fileCopy(path: string): CopyStore {
  return {
    load: async () => (await readIfThere(path))?.toString(),
    async save(copy) {
      await mkdir(dirname(path), { recursive: true });
      const next = `${path}.next`;
      // Only the owner reads it: configuration may hold secrets.
      const file = await open(next, 'w', 0o600);
      try {
        await file.writeFile(copy);
        await file.sync();
      } finally {
        await file.close();
      }
      await rename(next, path);
    },
  };
}

/**
 * Reads a file once, as a layer below the published values. A missing file has no values. JSON may have comments and trailing
 * commas; for YAML or TOML, pass that library's `parse`. The file may be UTF-8 or UTF-16, and a key may be in another letter case,
 * or have `_` or `-` between its words. `openConfig` reports keys that it does not read.
 *
 * Rejects with `CONFIG_INVALID`, the line and the cause, unless the file holds an object or only comments.
 */
export async function fileLayer(path: string, parse: (text: string) => unknown = JSON.parse): Promise<Layer> {
  const file = readValuesFile(path, (await readIfThere(path)) ?? Buffer.alloc(0), parse);
  const names = Object.keys(file.values);
  /** A name that is exactly one key never stands for another. */
  let known: readonly string[] = [];
  const nameOf = (key: string): string | undefined =>
    names.includes(key)
      ? key
      : names.find((name) => !known.includes(name) && spelling(name) === spelling(key));
  const read = (key: string): unknown => valueOf(file.values, nameOf(key) ?? key);
  const unread = (keys: readonly string[]): readonly string[] => {
    known = [...known, ...keys];
    const used = keys.map(nameOf);
    return names
      .filter((name) => !used.includes(name) && !name.startsWith('$'))
      .map((name) => {
        const meant = nearest(name, keys);
        return `${file.placeOf(name)}: ${name} is no key${meant === undefined ? '' : `; did you mean ${meant}?`}`;
      });
  };
  return Object.assign(read, {
    unread,
    placeOf: (key: string) => file.placeOf(nameOf(key) ?? key),
  }) satisfies DescribedLayer;
}

/** Reads a file as {@link fileLayer} does, for `config.preview` and `config.publish`. Rejects if it is missing. */
export async function readValues(
  path: string,
  parse: (text: string) => unknown = JSON.parse,
): Promise<Readonly<Record<string, unknown>>> {
  return readValuesFile(path, await readFile(path), parse).values;
}

async function readIfThere(path: string): Promise<Buffer | undefined> {
  try {
    return await readFile(path);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
}
