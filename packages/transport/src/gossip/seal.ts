import { createCipheriv, createDecipheriv, createHash } from 'node:crypto';
import type { Runtime } from '@quorate/runtime';
import type { SharedSecret } from '../tcp/options.js';

const NONCE_BYTES = 12;
const TAG_BYTES = 16;
/** Bytes that sealing adds to a packet. */
export const SEAL_BYTES = NONCE_BYTES + TAG_BYTES;

/**
 * Encrypts and authenticates packets with AES-256-GCM and a random nonce. The first key seals, every key opens, so that
 * keys can be replaced one node after the other. A key is the SHA-256 of a secret. The name of the cluster is
 * authenticated too.
 */
export class Seal {
  readonly #keys: readonly Buffer[];
  readonly #cluster: Buffer;
  readonly #runtime: Runtime;

  constructor(secrets: readonly SharedSecret[], cluster: string, runtime: Runtime) {
    this.#keys = secrets.map((secret) =>
      createHash('sha256').update('quorate gossip 1\n').update(secret).digest(),
    );
    this.#cluster = Buffer.from(cluster);
    this.#runtime = runtime;
  }

  close(bytes: Uint8Array): Uint8Array {
    const [key] = this.#keys;
    if (key === undefined) return bytes;
    const nonce = this.#runtime.randomBytes(NONCE_BYTES);
    const cipher = createCipheriv('aes-256-gcm', key, nonce).setAAD(this.#cluster);
    return Buffer.concat([nonce, cipher.update(bytes), cipher.final(), cipher.getAuthTag()]);
  }

  /** Undefined if no key fits. */
  open(bytes: Uint8Array): Uint8Array | undefined {
    if (this.#keys.length === 0) return bytes;
    if (bytes.length < SEAL_BYTES) return undefined;
    const end = bytes.length - TAG_BYTES;
    for (const key of this.#keys) {
      const nonce = bytes.subarray(0, NONCE_BYTES);
      const decipher = createDecipheriv('aes-256-gcm', key, nonce, { authTagLength: TAG_BYTES });
      decipher.setAAD(this.#cluster).setAuthTag(bytes.subarray(end));
      const opened = decipher.update(bytes.subarray(NONCE_BYTES, end));
      try {
        decipher.final();
        return opened;
      } catch {
        // Another key may fit.
      }
    }
    return undefined;
  }
}
