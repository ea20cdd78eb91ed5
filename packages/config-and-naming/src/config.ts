import {
  type ErrorReporter,
  errorReporter,
  type ErrorReportOptions,
  integerOption,
  InvalidOptionError,
  optionNames,
  randomId,
  type Runtime,
  systemRuntime,
} from '@quorate/runtime';
import type { WatchEvent } from './contract.js';
import {
  type Draft,
  eventsAfter,
  nameOption,
  NO_RELEASE,
  readRelease,
  type Release,
  type ReleaseEvent,
  releaseKey,
  type ValueChange,
} from './core/releases.js';
import { type ConfigInstance, valuesFor } from './core/rollout.js';
import { type SecretOptions, Secrets } from './core/secrets.js';
import { ConfigError } from './errors.js';
import { type Layer, readingsOf } from './layers.js';
import { Mirror, type MirrorOptions, type MirrorStatus } from './mirror.js';
import { type DraftOptions, type PublishOptions, ReleaseHistory } from './release-history.js';
import {
  describeIssues,
  type InputOf,
  type OutputOf,
  type Schema,
  type SchemaIssue,
} from './standard-schema.js';
import { Bell } from './watch-changes.js';

/** A schema for each key of a namespace. */
export type Schemas = Readonly<Record<string, Schema>>;

/** Values to publish. */
export type ConfigInput<S extends Schemas> = { readonly [Key in keyof S]?: InputOf<S[Key]> };

/** Options of {@link openConfig}. */
export interface ConfigOptions<S extends Schemas> extends MirrorOptions, ErrorReportOptions {
  /** The values that belong together, such as those of one service. At most 100 characters, no slash. */
  readonly namespace: string;
  /** The keys that this service reads, each with a schema of Zod, Valibot, ArkType or another Standard Schema. */
  readonly schemas: S;
  /**
   * Values for keys that were never published and are in no layer.
   * @defaultValue what each schema makes of `undefined`
   */
  readonly defaults?: ConfigInput<S> | undefined;
  /**
   * Sources below the published values, such as `[await fileLayer('shop.json'), environmentLayer('SHOP_')]`. A later one wins.
   * @defaultValue none
   */
  readonly layers?: readonly Layer[] | undefined;
  /**
   * Tells this instance apart when a release goes to a part of the fleet.
   * @defaultValue a random id, without labels
   */
  readonly instance?: Partial<ConfigInstance> | undefined;
  /**
   * Values that are encrypted wherever they are kept.
   * @defaultValue none
   */
  readonly secrets?: SecretOptions<keyof S & string> | undefined;
}

/** A change that a watch yields. */
export interface ConfigChange<S extends Schemas> {
  readonly version: number;
  /** The keys whose values differ from those that this watch yielded last. */
  readonly changed: readonly (keyof S & string)[];
}

/** How old the values are, and which release they are. */
export interface ConfigStatus extends MirrorStatus {
  /** 0 if nothing was published yet. */
  readonly version: number;
}

/** The configuration of one namespace. Made by {@link openConfig}. */
export interface Config<S extends Schemas> extends AsyncDisposable {
  readonly namespace: string;
  readonly status: ConfigStatus;
  /** The keys of the schemas. */
  readonly keys: readonly (keyof S & string)[];
  /** The value in force, from memory. All calls between two awaits answer from the same release. */
  get<Key extends keyof S & string>(key: Key): OutputOf<S[Key]>;
  /**
   * Yields each new release from now on, in order. A slow reader gets only the latest one. Ends when the signal aborts or
   * the configuration is closed.
   */
  watch(options?: { readonly signal?: AbortSignal }): AsyncIterable<ConfigChange<S>>;
  /**
   * A watch that skips nothing and can be resumed: yields every release after version `after`, in order and once, or a
   * `resync` where they are no longer kept. Secrets stay encrypted. Throws if it needs the history while the backend is away:
   * call it again with the last version.
   */
  releases(after: number, options?: { readonly signal?: AbortSignal }): AsyncIterable<ReleaseEvent>;
  /**
   * Publishes new values for some keys, together: every service sees all of them or none. `undefined` brings a default back.
   * Resolves once the backend has stored them; services see them soon after.
   *
   * Rejects with `CONFIG_INVALID` for a value that does not fit its schema, and with `CONFIG_CONFLICT` when somebody else was
   * quicker. After another error, the release may have been stored.
   */
  publish(values: ConfigInput<S>, options?: PublishOptions): Promise<Release>;
  /** The last 100 releases, the newest first. */
  history(): Promise<readonly Release[]>;
  /** Publishes the values of an earlier version as a new one. */
  rollback(version: number, options?: PublishOptions): Promise<Release>;
  /** The values that differ between two versions; 0 has none. Rejects with `CONFIG_NO_VERSION` for one that is not kept. */
  diff(from: number, to: number): Promise<readonly ValueChange[]>;
  /** Checks and encrypts values as `publish` does, and stores them for review. Replaces a draft of the same name. */
  saveDraft(name: string, values: ConfigInput<S>, options?: DraftOptions): Promise<Draft>;
  /** The drafts of the namespace, in no particular order. */
  drafts(): Promise<readonly Draft[]>;
  /**
   * Publishes a draft and removes it, atomically. Rejects with `CONFIG_NO_DRAFT`, or with `CONFIG_CONFLICT` if another version
   * was published since it was saved, unless `ifVersion` names that one.
   */
  publishDraft(name: string, options?: PublishOptions): Promise<Release>;
  /** Removes a draft. Idempotent. */
  discardDraft(name: string): Promise<void>;
  /** Stops following. The backend stays open. Idempotent. */
  close(): Promise<void>;
}

/**
 * Opens the configuration of a namespace and follows it from then on. Resolves with the newest values, or with those of an
 * earlier run if the backend does not answer within `startTimeoutMs`.
 *
 * A published value that does not fit the schema of this service, because another version of the service published it, is
 * reported, and the last good one stays.
 */
export async function openConfig<const S extends Schemas>(options: ConfigOptions<S>): Promise<Config<S>> {
  const config = new FollowedConfig(options);
  await config.start();
  return config;
}

class FollowedConfig<S extends Schemas> implements Config<S> {
  readonly #options: ConfigOptions<S>;
  readonly namespace: string;
  readonly #runtime: Runtime;
  readonly #instance: ConfigInstance;
  readonly #report: ErrorReporter;
  readonly #mirror: Mirror;
  readonly #history: ReleaseHistory;
  readonly #secrets: Secrets;
  readonly #bell = new Bell();
  readonly #stop = new AbortController();
  #release = NO_RELEASE;
  /** The release in force as it is kept in the backend. */
  #published: string | undefined;
  #values = new Map<string, Parsed>();

  constructor(options: ConfigOptions<S>) {
    optionNames('options', options, {
      backend: true,
      namespace: true,
      schemas: true,
      defaults: true,
      layers: true,
      instance: true,
      secrets: true,
      copy: true,
      startTimeoutMs: true,
      runtime: true,
      onError: true,
      logger: true,
    });
    this.#options = options;
    this.namespace = nameOption('namespace', options.namespace);
    this.#runtime = options.runtime ?? systemRuntime;
    this.#history = new ReleaseHistory(options.backend, this.#runtime, options.namespace);
    this.#secrets = new Secrets(this.namespace, options.secrets);
    const { id = randomId(this.#runtime), labels = {} } = options.instance ?? {};
    this.#instance = { id, labels };
    this.#report = errorReporter(this.#runtime, options);
    const mirrored = { ...options, runtime: this.#runtime, report: this.#report };
    this.#mirror = new Mirror(mirrored, releaseKey(this.namespace), (event) => this.#take(event));
  }

  async start(): Promise<void> {
    // Defaults first: a key without a value must fail the start, not the first request.
    await this.#use(NO_RELEASE);
    await this.#mirror.start();
    const missing = this.keys.filter((key) => !this.#values.has(key));
    if (missing.length === 0) return;
    await this.close();
    throw new ConfigError(
      'CONFIG_INVALID',
      `${missing.join(', ')} of ${this.namespace} has no value; publish one, or give it a default`,
    );
  }

  get keys(): readonly (keyof S & string)[] {
    return Object.keys(this.#options.schemas);
  }

  get status(): ConfigStatus {
    return { version: this.#release.version, ...this.#mirror.status };
  }

  get<Key extends keyof S & string>(key: Key): OutputOf<S[Key]> {
    const found = this.#values.get(key);
    if (found === undefined) throw new InvalidOptionError('key', key, `one of ${this.keys.join(', ')}`);
    return found.value as OutputOf<S[Key]>;
  }

  async *watch(
    options: { readonly signal?: AbortSignal } = {},
  ): AsyncGenerator<ConfigChange<S>, void, undefined> {
    const stop = AbortSignal.any([this.#stop.signal, ...(options.signal ? [options.signal] : [])]);
    let values = this.#values;
    while (!stop.aborted) {
      const next = this.#bell.next(stop);
      if (values === this.#values) {
        await next;
        continue;
      }
      const changed = this.keys.filter((key) => values.get(key)?.json !== this.#values.get(key)?.json);
      values = this.#values;
      yield { version: this.#release.version, changed };
    }
  }

  async *releases(
    after: number,
    options: { readonly signal?: AbortSignal } = {},
  ): AsyncGenerator<ReleaseEvent, void, undefined> {
    integerOption('after', after);
    let last: Release | undefined;
    const stop = AbortSignal.any([this.#stop.signal, ...(options.signal ? [options.signal] : [])]);
    while (!stop.aborted) {
      const next = this.#bell.next(stop);
      const kept = this.#release.version === after + 1 ? [this.#release] : await this.#history.list();
      for (const event of eventsAfter(kept, after, last)) {
        last = event.release;
        after = last.version;
        yield event;
      }
      await next;
    }
  }

  async publish(values: ConfigInput<S>, options: PublishOptions = {}): Promise<Release> {
    optionNames('options', options, { author: true, note: true, to: true, ifVersion: true });
    return this.#history.publish(await this.#checkAndSeal(values), options);
  }

  async saveDraft(name: string, values: ConfigInput<S>, options: DraftOptions = {}): Promise<Draft> {
    optionNames('options', options, { author: true, note: true });
    return this.#history.saveDraft(name, await this.#checkAndSeal(values), options);
  }

  drafts(): Promise<readonly Draft[]> {
    return this.#history.drafts();
  }

  publishDraft(name: string, options: PublishOptions = {}): Promise<Release> {
    return this.#history.publishDraft(name, options);
  }

  discardDraft(name: string): Promise<void> {
    return this.#history.discardDraft(name);
  }

  diff(from: number, to: number): Promise<readonly ValueChange[]> {
    return this.#history.diff(from, to);
  }

  async #checkAndSeal(values: ConfigInput<S>): Promise<Release['values']> {
    const published: Record<string, unknown> = {};
    for (const [key, value] of Object.entries(values)) {
      const schema = this.keys.includes(key) ? this.#options.schemas[key] : undefined;
      if (schema === undefined) throw new InvalidOptionError('key', key, `one of ${this.keys.join(', ')}`);
      if (value !== undefined) {
        const result = await schema['~standard'].validate(value);
        if (result.issues) throw this.#invalid(key, result.issues);
      }
      published[key] = this.#secrets.seal(key, value, this.#runtime.randomBytes(12));
    }
    return published;
  }

  history(): Promise<readonly Release[]> {
    return this.#history.list();
  }

  rollback(version: number, options: PublishOptions = {}): Promise<Release> {
    return this.#history.rollback(version, options);
  }

  async close(): Promise<void> {
    this.#stop.abort();
    await this.#mirror.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #take(event: WatchEvent): Promise<void> {
    if (event.type === 'current') return;
    const [entry] = event.entries;
    // After a reconnection it may be the one that is in force.
    if (entry === undefined || entry.value === this.#published) return;
    this.#published = entry.value;
    await this.#use(readRelease(entry));
  }

  /** Puts a release into force, all keys at once. A value that does not fit is reported, and the last good one stays. */
  async #use(release: Release): Promise<void> {
    const values = new Map<string, Parsed>();
    const published = valuesFor(release, this.#instance);
    for (const key of this.keys) {
      try {
        const value = await this.#parse(key, published[key]);
        if (value !== undefined) values.set(key, value);
      } catch (error) {
        const last = this.#values.get(key);
        if (last !== undefined) values.set(key, last);
        const place = `version ${String(release.version)} of ${this.namespace}`;
        this.#report(error, `${place} does not fit; the last good value stays`);
      }
    }
    this.#release = release;
    this.#values = values;
    this.#bell.ring();
  }

  /** The value that a schema makes of a published one, or of the default. Undefined if there is none. */
  async #parse(key: keyof S & string, published: unknown): Promise<Parsed | undefined> {
    const { schemas, layers = [], defaults } = this.#options;
    const value = this.#secrets.open(key, published) ?? undefined;
    const readings = value === undefined ? (readingsOf(layers, key) ?? [defaults?.[key]]) : [value];
    let issues: readonly SchemaIssue[] = [];
    for (const given of readings) {
      const result = await schemas[key]?.['~standard'].validate(given);
      if (result?.issues === undefined) return { value: result?.value, json: JSON.stringify(given) };
      if (given === undefined) return undefined;
      ({ issues } = result);
    }
    throw this.#invalid(key, issues);
  }

  /** Says nothing about a secret value, which a schema may quote. */
  #invalid(key: string, issues: readonly SchemaIssue[]): ConfigError {
    const why = this.#secrets.isSecret(key) ? `${key}: does not fit its schema` : describeIssues(key, issues);
    return new ConfigError('CONFIG_INVALID', why);
  }
}

/** A value as its schema made it, and as it was published. */
interface Parsed {
  readonly value: unknown;
  readonly json: string | undefined;
}
