// Values that only services with the key can read. In the backend, in histories and in copies on disk they are
//
//   { "$secret": base64url(1 byte version, 12 bytes nonce, 16 bytes tag, AES-256-GCM of the JSON) }
//
// bound to their namespace and key, so that nobody can put one in the place of another.
import { createCipheriv, createDecipheriv } from 'node:crypto';
import { InvalidOptionError, optionNames } from '@quorate/runtime';

/** Which values are secret, and who can read them. */
export interface SecretOptions<Name extends string = string> {
  /** The keys of the configuration whose values are encrypted when this service publishes them. */
  readonly names: readonly Name[];
  /**
   * Encryption keys of 32 bytes, as bytes or base64, such as `openssl rand -base64 32` prints. The first one encrypts, and all
   * decrypt, so that a new key can be put in front of the old one.
   */
  readonly keys: readonly (string | Uint8Array)[];
}

interface Sealed {
  readonly $secret: string;
}

const VERSION = 1;
const [NONCE_BYTES, TAG_BYTES] = [12, 16];
const CIPHER = 'aes-256-gcm';

/** Encrypts and decrypts the values of a namespace. */
export class Secrets {
  readonly #namespace: string;
  readonly #names: ReadonlySet<string>;
  readonly #keys: readonly Buffer[];

  constructor(namespace: string, options: SecretOptions = { names: [], keys: [] }) {
    // A text may be a key.
    if (typeof options === 'string') throw new InvalidOptionError('secrets', '…', '{ names, keys }');
    const { names, keys } = optionNames('secrets', options, { names: true, keys: true });
    this.#namespace = namespace;
    this.#names = new Set(names);
    this.#keys = keys.map((key) => (typeof key === 'string' ? Buffer.from(key, 'base64') : Buffer.from(key)));
    if (names.length > 0 && keys.length === 0)
      throw new InvalidOptionError('secrets.keys', [], 'at least one key');
    // Not with its value, which would end up in a log.
    if (this.#keys.some((key) => key.length !== 32))
      throw new InvalidOptionError('secrets.keys', '…', 'keys of 32 bytes, as bytes or base64');
  }

  isSecret(name: string): boolean {
    return this.#names.has(name);
  }

  /** The value as it is published. */
  seal(name: string, value: unknown, nonce: Uint8Array): unknown {
    const [key] = this.#keys;
    if (key === undefined || !this.#names.has(name) || value === undefined) return value;
    const cipher = createCipheriv(CIPHER, key, nonce).setAAD(this.#place(name));
    const text = Buffer.concat([cipher.update(JSON.stringify(value)), cipher.final()]);
    const sealed = Buffer.concat([Uint8Array.of(VERSION), nonce, cipher.getAuthTag(), text]);
    return { $secret: sealed.toString('base64url') } satisfies Sealed;
  }

  /** The value as it was before `seal`. Throws if no key fits. */
  open(name: string, value: unknown): unknown {
    if (!isSealed(value)) return value;
    const opened = this.#decrypt(name, value, this.#keys);
    if (opened !== undefined) return opened;
    throw new Error(`${name} is encrypted with a key that this service does not have`);
  }

  /** Whether a published secret is in plain text, or encrypted with another key than the first. */
  needsSealing(name: string, value: unknown): boolean {
    if (!this.isSecret(name) || value === undefined) return false;
    return !isSealed(value) || this.#decrypt(name, value, this.#keys.slice(0, 1)) === undefined;
  }

  /** Undefined if none of `keys` fits. */
  #decrypt(name: string, value: Sealed, keys: readonly Buffer[]): unknown {
    const sealed = Buffer.from(value.$secret, 'base64url');
    const body = 1 + NONCE_BYTES + TAG_BYTES;
    if (sealed[0] === VERSION && sealed.length > body)
      for (const key of keys) {
        const decipher = createDecipheriv(CIPHER, key, sealed.subarray(1, 1 + NONCE_BYTES))
          .setAAD(this.#place(name))
          .setAuthTag(sealed.subarray(1 + NONCE_BYTES, body));
        try {
          const text = Buffer.concat([decipher.update(sealed.subarray(body)), decipher.final()]);
          return JSON.parse(text.toString()) as unknown;
        } catch {
          // Another key encrypted it.
        }
      }
    return undefined;
  }

  #place(name: string): Buffer {
    return Buffer.from(JSON.stringify([this.#namespace, name]));
  }
}

/** Whether a published value is encrypted. */
export function isSealed(value: unknown): value is Sealed {
  return (
    typeof value === 'object' && value !== null && typeof (value as Partial<Sealed>).$secret === 'string'
  );
}
