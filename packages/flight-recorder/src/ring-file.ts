// The file of a ring: opens it where an earlier run stopped, and writes to it in the background.
import { constants, writeSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { newRing, readRing, type Ring, type Write } from './core/ring.js';

export class RingFile {
  /** Bytes that wait for the disk. */
  queuedBytes = 0;
  readonly #queue: Write[] = [];
  #drained = Promise.resolve();

  private constructor(
    readonly ring: Ring,
    private readonly handle: FileHandle,
    private readonly failed: (error: unknown) => void,
  ) {}

  static async open(path: string, maxBytes: number, failed: (error: unknown) => void): Promise<RingFile> {
    const handle = await open(path, constants.O_RDWR | constants.O_CREAT, 0o600);
    try {
      const ring = newRing(maxBytes);
      const bytes = await handle.readFile();
      // A restart must not wipe out the incident that caused it.
      const earlier = bytes.length === 0 ? undefined : readRing(bytes).ring;
      if (earlier?.halfBytes === ring.halfBytes) return new RingFile(earlier, handle, failed);
      await handle.truncate();
      await handle.write(ring.header, 0, undefined, 0);
      return new RingFile(ring, handle, failed);
    } catch (error) {
      await handle.close();
      throw error;
    }
  }

  append(payload: Uint8Array): void {
    const write = this.ring.append(payload);
    this.queuedBytes += write.bytes.length;
    if (this.#queue.push(write) === 1) this.#drained = this.#drain().catch(this.failed);
  }

  /** Writes what is queued before it returns, for a process that is about to die. */
  writeNow(): void {
    for (const { bytes, position } of this.#queue)
      writeSync(this.handle.fd, bytes, 0, bytes.length, position);
  }

  async close(): Promise<void> {
    await this.#drained;
    await this.handle.close();
  }

  async #drain(): Promise<void> {
    for (let next = this.#queue[0]; next !== undefined; next = this.#queue[0]) {
      const { bytes, position } = next;
      for (let done = 0; done < bytes.length;)
        done += (await this.handle.write(bytes, done, bytes.length - done, position + done)).bytesWritten;
      this.queuedBytes -= bytes.length;
      this.#queue.shift();
    }
  }
}
