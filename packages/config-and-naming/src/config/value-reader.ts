import { isDeepStrictEqual } from 'node:util';
import { InvalidOptionError, type Runtime } from '@quorate/runtime';
import { validate } from '@quorate/runtime/internal';
import { isJson, isTooDeep, MAX_DEPTH, throughJson } from '../core/json-values.js';
import type { Release } from '../core/releases.js';
import { isObject, valueOf } from '../core/rollout.js';
import type { Secrets } from '../core/secrets.js';
import { ConfigError } from '../errors.js';
import { ignoredMembers } from './ignored-members.js';
import { type DescribedLayer, type Layer, nearest, readingsOf } from './layers.js';
import type { Schema } from '../standard-schema.js';

/** A value as its schema made it. */
export interface Parsed {
  readonly value: unknown;
  /** The schema's input, to notice changes. */
  readonly json: string | undefined;
  /** As it is stored; undefined if it comes from a layer or a default. */
  readonly published?: unknown;
}

/** The sources of one service's values. */
interface Sources {
  readonly schemas: Readonly<Record<string, Schema>>;
  readonly defaults?: Readonly<Record<string, unknown>> | undefined;
  readonly layers?: readonly (Layer & Partial<DescribedLayer>)[] | undefined;
}

/** Turns published values, layers and defaults into the values of one service, and checks new values in the same way. */
export class ValueReader {
  readonly keys: readonly string[];
  readonly #sources: Sources;
  readonly #secrets: Secrets;
  readonly #runtime: Runtime;

  constructor(sources: Sources, secrets: Secrets, runtime: Runtime) {
    this.keys = Object.keys(sources.schemas);
    this.#sources = sources;
    this.#secrets = secrets;
    this.#runtime = runtime;
  }

  /** The value of a key whose published one is `published`. Rejects if there is none that fits. */
  async read(key: string, published: unknown): Promise<Parsed> {
    const value = this.#secrets.open(key, published) ?? undefined;
    return value === undefined
      ? this.#readUnpublished(key)
      : { ...(await this.#parse(key, [value])), published };
  }

  /** Whether this service can decrypt a published value. */
  canOpen(key: string, published: unknown): boolean {
    try {
      this.#secrets.open(key, published);
      return true;
    } catch {
      return false;
    }
  }

  /** The mistakes in layers and defaults, also those that published values hide. */
  async mistakes(): Promise<readonly unknown[]> {
    const { layers = [], defaults = {} } = this.#sources;
    const mistakes: unknown[] = layers
      .flatMap((layer) => layer.unread?.(this.keys) ?? [])
      .map((text) => new ConfigError('CONFIG_INVALID', text));
    for (const key of this.keys)
      if (valueOf(defaults, key) !== undefined || layers.some((layer) => (layer(key) ?? '') !== ''))
        await this.#readUnpublished(key).catch((error: unknown) => mistakes.push(error));
    for (const key of this.keys) mistakes.push(...(await this.#ignoredIn(key)));
    return mistakes;
  }

  /** Checks that services will read these values as they are given. Resolves with them as they are stored. */
  async toPublished(values: Release['values']): Promise<Release['values']> {
    if (!isObject(values))
      throw new InvalidOptionError('values', values, 'an object with a value for each key');
    // Copied before the first wait, so that the caller may change them.
    const copies = Object.entries(values).map(([key, value]) => {
      this.checkKey(key);
      if (isTooDeep(value))
        throw invalid(`${key} has more than ${String(MAX_DEPTH)} levels, or contains itself`);
      return { key, value, copy: throughJson(value), isPlain: isJson(value) };
    });
    const published = new Map<string, unknown>();
    for (const { key, value, copy, isPlain } of copies) {
      if (value === undefined || value === null) await this.#checkUnset(key, value);
      else if (isPlain) await this.#parse(key, [copy]);
      else await this.#checkConverted(key, value, copy);
      if (!this.#secrets.isSecret(key) && isObject(copy) && typeof copy['$secret'] === 'string')
        throw invalid(`${key} has the member $secret, which marks encrypted values; rename it`);
      published.set(key, this.#secrets.seal(key, copy ?? undefined, this.#runtime.randomBytes(12)));
    }
    return Object.fromEntries(published);
  }

  /** Returns the schema of a key. Throws if it has none. */
  checkKey(key: string): Schema {
    const { schemas } = this.#sources;
    const schema = Object.hasOwn(schemas, key) ? schemas[key] : undefined;
    if (schema !== undefined) return schema;
    const meant = typeof key === 'string' ? nearest(key, this.keys) : undefined;
    const hint = meant === undefined ? '' : `; did you mean ${meant}?`;
    throw new InvalidOptionError('key', key, `one of ${this.keys.join(', ')}${hint}`);
  }

  /** An error for each member that the schema drops from the value of the last layer that has this key. */
  async #ignoredIn(key: string): Promise<readonly ConfigError[]> {
    const layer = this.#sources.layers?.findLast((one) => (one(key) ?? '') !== '');
    if (layer?.placeOf === undefined || this.#secrets.isSecret(key)) return [];
    const { placeOf } = layer;
    const given = readingsOf(layer(key)).find((reading) => typeof reading === 'object');
    if (given === undefined || isTooDeep(given)) return [];
    const parse = async (value: unknown): Promise<unknown> => (await this.#parse(key, [value])).value;
    const ignored = await ignoredMembers(given, await parse(given).catch(() => undefined), parse);
    return ignored.map(({ path, meant }) => {
      const place = placeOf(key, ...path.filter((name) => typeof name === 'string'));
      const hint = meant === undefined ? '' : `; did you mean ${meant}?`;
      return invalid(`${place}: ${[key, ...path].join('.')} is not in the schema${hint}`);
    });
  }

  /** `null` and `undefined` are both stored as no value, so services take their defaults. */
  async #checkUnset(key: string, value: null | undefined): Promise<void> {
    if (value === null) await this.#parse(key, [null]);
    const fallback = await this.#readUnpublished(key).catch((cause: unknown) => {
      throw invalid(
        `${key} cannot be left without a published value, because it has no default that fits`,
        cause,
      );
    });
    if (value === null && (fallback.value ?? null) !== null)
      throw invalid(
        `${key} cannot be null: services would take its default; give it the default null, or unset it`,
      );
  }

  /** A value that JSON changes, such as a Date, passes if its schema changes it back. */
  async #checkConverted(key: string, value: unknown, copy: unknown): Promise<void> {
    const given = await this.#parse(key, [value]);
    const arrived =
      (copy ?? null) === null ? undefined : await this.#parse(key, [copy]).catch(() => undefined);
    if (arrived !== undefined && isDeepStrictEqual(arrived.value, given.value)) return;
    throw invalid(
      `${key} would not arrive as it is, because values travel as JSON; publish text or plain objects, and let its schema convert them`,
    );
  }

  async #readUnpublished(key: string): Promise<Parsed> {
    const { layers = [], defaults = {} } = this.#sources;
    for (const layer of layers.toReversed()) {
      const value = layer(key) ?? undefined;
      if (value === undefined) continue;
      const parsing = this.#parse(key, readingsOf(value), layer.placeOf?.(key));
      if (typeof value !== 'string' || value.trim() !== '') return parsing;
      const empty = await parsing.catch(() => undefined);
      if (typeof empty?.value === 'string' || (typeof empty?.value === 'object' && empty.value !== null))
        return empty;
    }
    const fallback = valueOf(defaults, key);
    return this.#parse(key, [fallback]).catch((error: unknown) => {
      throw fallback === undefined
        ? invalid(`${key} has no value; publish one, or give it a default`)
        : error;
    });
  }

  /** The first reading that fits. The error says nothing about a secret value, which a schema may quote. */
  async #parse(key: string, readings: readonly unknown[], place?: string): Promise<Parsed> {
    const schema = this.checkKey(key);
    const problems = new Set<string>();
    for (const given of readings) {
      const result = await validate(schema, given, key);
      if (result.problem === undefined)
        return { value: result.value, json: JSON.stringify(throughJson(given)) };
      problems.add(this.#secrets.isSecret(key) ? `${key}: does not fit its schema` : result.problem);
    }
    const why = [...problems].join('; or ');
    throw invalid(place === undefined ? why : `${place}: ${why}`);
  }
}

function invalid(message: string, cause?: unknown): ConfigError {
  return new ConfigError('CONFIG_INVALID', message, cause === undefined ? {} : { cause });
}
