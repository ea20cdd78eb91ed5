import { mkdir, open, readFile, rename } from 'node:fs/promises';
import { dirname } from 'node:path';
import { ConfigError, type CopyStore, type Layer } from '@quorate/config-and-naming';

/**
 * Keeps the last copy in a file, which is replaced as a whole. Give each process a file of its own, on a disk that is there
 * after a restart.
 */
export function fileCopy(path: string): CopyStore {
  return {
    load: () => readIfThere(path),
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
 * Reads a file once, as a layer below the published values. A missing file has no values. For YAML or TOML, pass that
 * library's `parse`. Rejects with `CONFIG_INVALID` unless the file holds an object.
 */
export async function fileLayer(path: string, parse: (text: string) => unknown = JSON.parse): Promise<Layer> {
  const text = await readIfThere(path);
  let content: unknown;
  try {
    content = text === undefined ? {} : parse(text);
  } catch {
    // The parser's error is dropped: it quotes the file, which may hold secrets.
  }
  if (typeof content !== 'object' || content === null || Array.isArray(content))
    throw new ConfigError(
      'CONFIG_INVALID',
      `${path} must hold an object with a value for each key; check its syntax`,
    );
  const values = new Map<string, unknown>(Object.entries(content));
  return (key) => values.get(key);
}

async function readIfThere(path: string): Promise<string | undefined> {
  try {
    return await readFile(path, 'utf8');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
}
