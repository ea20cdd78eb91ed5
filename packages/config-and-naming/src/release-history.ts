import type { Runtime } from '@quorate/runtime';
import type { Backend, Entry, EntryWrite } from './contract.js';
import {
  diffValues,
  type Draft,
  draftsPrefix,
  historyPrefix,
  nameOption,
  readRelease,
  type Release,
  releaseKey,
  releaseWrites,
  type ValueChange,
  versionKey,
} from './core/releases.js';
import { type Audience, audienceOption } from './core/rollout.js';
import { ConfigError } from './errors.js';

/** Details that a publisher gives for a release. */
export interface PublishOptions {
  readonly author?: string | undefined;
  readonly note?: string | undefined;
  /**
   * The part of the fleet that gets the new values. To widen it, publish `{}` with a larger part, or without one for all; to
   * give up, roll back.
   * @defaultValue all
   */
  readonly to?: Audience | undefined;
  /**
   * The version that the decision was based on; 0 for none. Rejects with `CONFIG_CONFLICT` if another one is in force.
   * @defaultValue whichever is in force; values of other keys are kept
   */
  readonly ifVersion?: number | undefined;
}

/** Details of a draft. */
export type DraftOptions = Pick<PublishOptions, 'author' | 'note'>;

/** The releases of one namespace, without their schemas. */
export class ReleaseHistory {
  readonly #backend: Backend;
  readonly #runtime: Runtime;
  readonly #namespace: string;

  constructor(backend: Backend, runtime: Runtime, namespace: string) {
    this.#backend = backend;
    this.#runtime = runtime;
    this.#namespace = nameOption('namespace', namespace);
  }

  async newest(): Promise<Release | undefined> {
    const entry = await this.#newestEntry();
    return entry && readRelease(entry);
  }

  async list(): Promise<readonly Release[]> {
    const { entries } = await this.#backend.get(historyPrefix(this.#namespace));
    return entries.map(readRelease).sort((one, other) => other.version - one.version);
  }

  /** Publishes values on top of those of the newest release. */
  publish(values: Release['values'], options: PublishOptions): Promise<Release> {
    return this.#release((last) => ({ ...last?.values, ...values }), options);
  }

  /** Publishes the values of an earlier version in place of all others. */
  async rollback(version: number, options: PublishOptions): Promise<Release> {
    const values = await this.#valuesOf(version);
    return this.#release(() => values, { note: `back to version ${String(version)}`, ...options });
  }

  async diff(from: number, to: number): Promise<readonly ValueChange[]> {
    const valuesOf = async (version: number) => (version === 0 ? {} : this.#valuesOf(version));
    return diffValues(await valuesOf(from), await valuesOf(to));
  }

  async saveDraft(name: string, values: Release['values'], options: DraftOptions): Promise<Draft> {
    const key = this.#draftKey(name);
    const basedOn = (await this.newest())?.version ?? 0;
    const draft: Draft = { name, values, basedOn, ...options, at: this.#runtime.now() };
    // JSON has no `undefined`, and `null` brings a default back as well.
    const stored = Object.fromEntries(Object.entries(values).map(([one, value]) => [one, value ?? null]));
    await this.#backend.publish([{ key, value: JSON.stringify({ ...draft, values: stored }) }]);
    return draft;
  }

  async drafts(): Promise<readonly Draft[]> {
    const { entries } = await this.#backend.get(draftsPrefix(this.#namespace));
    return entries.map(({ value }) => JSON.parse(value) as Draft);
  }

  async discardDraft(name: string): Promise<void> {
    await this.#backend.publish([{ key: this.#draftKey(name), value: null }]);
  }

  async publishDraft(name: string, options: PublishOptions): Promise<Release> {
    const key = this.#draftKey(name);
    const entry = (await this.#backend.get(key)).entries.find((one) => one.key === key);
    if (entry === undefined)
      throw new ConfigError(
        'CONFIG_NO_DRAFT',
        `${this.#namespace} has no draft ${name}; drafts() lists them`,
      );
    const { values, author, note, basedOn } = JSON.parse(entry.value) as Draft;
    return this.#release(
      (last) => ({ ...last?.values, ...values }),
      { author, note, ...options, ifVersion: options.ifVersion ?? basedOn },
      [{ key, value: null, ifRevision: entry.revision }],
    );
  }

  #draftKey(name: string): string {
    return draftsPrefix(this.#namespace) + nameOption('name', name);
  }

  async #valuesOf(version: number): Promise<Release['values']> {
    const { entries } = await this.#backend.get(versionKey(this.#namespace, version));
    const [entry] = entries;
    if (entry === undefined)
      throw new ConfigError(
        'CONFIG_NO_VERSION',
        `${this.#namespace} has no version ${String(version)}, or not any more`,
      );
    return readRelease(entry).values;
  }

  async #newestEntry(): Promise<Entry | undefined> {
    return (await this.#backend.get(releaseKey(this.#namespace))).entries[0];
  }

  async #release(
    valuesAfter: (last: Release | undefined) => Release['values'],
    { author, note, to, ifVersion }: PublishOptions,
    also: readonly EntryWrite[] = [],
  ): Promise<Release> {
    if (to !== undefined) audienceOption(to);
    for (;;) {
      const current = await this.#newestEntry();
      const last = current && readRelease(current);
      const inForce = last?.version ?? 0;
      if (ifVersion !== undefined && ifVersion !== inForce)
        throw new ConfigError(
          'CONFIG_CONFLICT',
          `version ${String(inForce)} of ${this.#namespace} is in force, not ${String(ifVersion)}`,
        );
      const release: Release = {
        version: inForce + 1,
        values: valuesAfter(last),
        ...(to && { to, before: (last?.to === undefined ? last?.values : last.before) ?? {} }),
        author,
        note,
        at: this.#runtime.now(),
      };
      const result = await this.#backend.publish([
        ...releaseWrites(this.#namespace, release, current),
        ...also,
      ]);
      if (result.state === 'published') return release;
      if (result.key !== releaseKey(this.#namespace))
        throw new ConfigError('CONFIG_CONFLICT', `${result.key} has changed meanwhile; read it again`);
      // Somebody published in between. With `ifVersion` the next round says so.
    }
  }
}
