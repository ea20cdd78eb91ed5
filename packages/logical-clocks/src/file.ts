import { open, readFile, rename } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { ByteReader, ByteWriter } from '@quorate/runtime/bytes';
import { isError, processWide } from '@quorate/runtime/internal';
import { header, readHeader } from './core/node-id.js';
import type { HlcBoundStore } from './persisted-hlc.js';

/**
 * The last save of each file in this process. They wait for each other: a caller that gave up opening the clock leaves one
 * behind, and a late one would bring an old bound back.
 */
const saving = /* @__PURE__ */ processWide('logical-clocks#saving', () => new Map<string, Promise<void>>());

/**
 * Keeps a clock's upper bound in a file of 18 bytes. A saved bound is durable: it is written to a second file, synced
 * and renamed over the first one, and the folder is synced, so that a crash leaves either the old bound or the new one.
 * The folder must exist. Only one process at a time may use the file.
 *
 * `load` returns undefined if there is no file. It throws MalformedBytesError if the file is damaged, because otherwise
 * the clock could go back.
 */
export function fileBoundStore(path: string): HlcBoundStore {
  const file = resolve(path);
  return {
    async load() {
      await saving.get(file)?.catch(() => undefined);
      let bytes: Uint8Array;
      try {
        bytes = await readFile(path);
      } catch (error) {
        if (isError(error) && 'code' in error && error.code === 'ENOENT') return undefined;
        throw error;
      }
      const reader = new ByteReader(bytes);
      readHeader(reader, 'bound');
      const bound = reader.u64();
      // Written twice, so that a flipped bit is detected.
      if (reader.u64() !== bound) reader.fail('a bound that differs from its copy');
      reader.end();
      return bound;
    },
    async save(boundMs) {
      const before = saving.get(file);
      const done = (before ?? Promise.resolve()).catch(() => undefined).then(() => write(path, boundMs));
      saving.set(file, done);
      try {
        await done;
      } finally {
        if (saving.get(file) === done) saving.delete(file);
      }
    },
  };
}

async function write(path: string, boundMs: number): Promise<void> {
  const fresh = `${path}.new`;
  const bytes = new ByteWriter(18).raw(header('bound')).u64(boundMs).u64(boundMs).finish();
  const file = await open(fresh, 'w');
  try {
    await file.writeFile(bytes);
    await file.sync();
  } finally {
    await file.close();
  }
  await rename(fresh, path);
  const folder = await open(dirname(path), 'r');
  try {
    await folder.sync();
  } finally {
    await folder.close();
  }
}
