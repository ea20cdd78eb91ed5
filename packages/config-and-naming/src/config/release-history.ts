import { integerOption, InvalidOptionError, numberOption, optionNames, type Runtime } from '@quorate/runtime';
import { entryOf } from '../mirror/bounded-backend.js';
import type { Backend, BackendCall, EntryWrite } from '../contract.js';
import {
  diffValues,
  type Draft,
  draftsPrefix,
  historyPrefix,
  nameOption,
  NO_RELEASE,
  readRelease,
  type Release,
  releaseKey,
  releaseWrites,
  type ValueChange,
  versionKey,
} from '../core/releases.js';
import {
  type Audience,
  audienceOption,
  beginTrial,
  differences,
  isEmpty,
  newestValues,
  publishToAll,
  replaceTrial,
  type Rollout,
  rolloutOf,
  storedRollout,
  type Trial,
  trialsOf,
} from '../core/rollout.js';
import { parseDiscreetly } from '../core/json-values.js';
import { ConfigError } from '../errors.js';
import { type HeldRelease, Lineage } from './lineage.js';

/** Details that a publisher gives for a release. */
export interface PublishOptions {
  readonly author?: string | undefined;
  readonly note?: string | undefined;
  /**
   * The part of the fleet that gets the new values, as a trial of their keys. `widen`, `promote` and `abort` go on from there.
   * @defaultValue all
   */
  readonly to?: Audience | undefined;
  /**
   * The version that the decision was based on; 0 for none. Rejects with `CONFIG_CONFLICT` if another one is in force.
   * @defaultValue whichever is in force; values of other keys are kept
   */
  readonly ifVersion?: number | undefined;
  /**
   * The `at` of that version. It tells the release from another with the same number, after the store was restored.
   * @defaultValue not compared
   */
  readonly ifAt?: number | undefined;
}

/** Details of a release that has no audience to choose. */
export type TrialOptions = Omit<PublishOptions, 'to'>;

/** Details of a draft. */
export type DraftOptions = Pick<PublishOptions, 'author' | 'note'>;

type Values = Release['values'];
/** Makes the next state. `sample` is for a trial that begins. */
type Step = (last: Rollout, sample: string) => Rollout;

/** Checks the details of a release, and returns a copy. */
export function publishOptions(options: PublishOptions): PublishOptions {
  const known = { author: true, note: true, to: true, ifVersion: true, ifAt: true } as const;
  const { author, note, to, ifVersion, ifAt } = optionNames('options', options, known);
  if (ifVersion !== undefined) integerOption('ifVersion', ifVersion);
  if (ifAt !== undefined) numberOption('ifAt', ifAt);
  const texts = { author: textOption('author', author), note: textOption('note', note) };
  return { ...texts, to: to === undefined ? undefined : audienceOption(to), ifVersion, ifAt };
}

function textOption(option: string, value: unknown): string | undefined {
  if (value === undefined || value === null || typeof value === 'string') return value ?? undefined;
  throw new InvalidOptionError(option, value, 'a text');
}

/** The releases of one namespace, without their schemas. */
export class ReleaseHistory {
  readonly #backend: Backend;
  readonly #runtime: Runtime;
  readonly #namespace: string;
  readonly #held: () => HeldRelease | undefined;

  /** `held` is the release that this service has in force. An emptied store goes on from it. */
  constructor(
    backend: Backend,
    runtime: Runtime,
    namespace: string,
    held: () => HeldRelease | undefined = () => undefined,
  ) {
    this.#backend = backend;
    this.#runtime = runtime;
    this.#namespace = nameOption('namespace', namespace);
    this.#held = held;
  }

  async newest(): Promise<Release | undefined> {
    const entry = await entryOf(this.#backend, releaseKey(this.#namespace));
    return entry && readRelease(entry);
  }

  async list(call?: BackendCall): Promise<readonly Release[]> {
    const { entries } = await this.#backend.get(historyPrefix(this.#namespace), call);
    return entries.map(readRelease).sort((one, other) => other.version - one.version);
  }

  /** Publishes values on top of those of the newest release. No values: widens or promotes the only trial. */
  async publish(values: Values, given: PublishOptions): Promise<Release> {
    const options = publishOptions(given);
    const { to } = options;
    return this.#release((last, sample) => {
      if (!isEmpty(values) || last.trials.length === 0) return withValues(last, values, to, sample);
      const trial = this.#trialOf(last, undefined);
      return to === undefined ? publishToAll(last, trial.values) : replaceTrial(last, trial, to);
    }, options);
  }

  widen(key: string, to: Audience, options: TrialOptions): Promise<Release> {
    return this.#changeTrial('widens', key, options, (last, trial) =>
      replaceTrial(last, trial, audienceOption(to)),
    );
  }

  promote(key: string, options: TrialOptions): Promise<Release> {
    return this.#changeTrial('promotes', key, options, (last, trial) => publishToAll(last, trial.values));
  }

  abort(key: string, options: TrialOptions): Promise<Release> {
    return this.#changeTrial('aborts', key, options, (last, trial) => replaceTrial(last, trial));
  }

  /** Publishes an earlier version, with its trials, in place of everything. With `to`, it puts the differences on trial. */
  async rollback(version: number, given: PublishOptions): Promise<Release> {
    const { note = `back to version ${String(version)}`, ...options } = publishOptions(given);
    const { to } = options;
    const earlier = await this.#version(version);
    return this.#release(
      (last, sample) =>
        to === undefined
          ? rolloutOf(earlier)
          : beginTrial(last, differences(last.stable, newestValues(earlier)), to, sample),
      { ...options, note },
    );
  }

  /** Joins the history of this service with that of the store, with the values of one of them. */
  async reconcile(keep: 'service' | 'store', given: TrialOptions): Promise<Release> {
    const { note = `keeps the values of the ${keep}`, ...options } = trialOptions(given);
    const kept = keep === 'service' ? this.#held()?.release : await this.newest();
    return this.#release(() => rolloutOf(kept ?? NO_RELEASE), { ...options, note }, { joins: true });
  }

  async diff(from: number, to: number): Promise<readonly ValueChange[]> {
    const valuesOf = async (version: number) =>
      version === 0 ? {} : newestValues(await this.#version(version));
    return diffValues(await valuesOf(from), await valuesOf(to));
  }

  async saveDraft(name: string, values: Values, options: DraftOptions): Promise<Draft> {
    const key = this.#draftKey(name);
    const { author, note } = publishOptions(options);
    const basedOn = (await this.newest())?.version ?? 0;
    const draft: Draft = { name, values, basedOn, author, note, at: this.#runtime.now() };
    // JSON has no `undefined`, and `null` brings a default back as well.
    const stored = Object.fromEntries(Object.entries(values).map(([one, value]) => [one, value ?? null]));
    await this.#backend.publish([{ key, value: JSON.stringify({ ...draft, values: stored }) }]);
    return draft;
  }

  async drafts(): Promise<readonly Draft[]> {
    const { entries } = await this.#backend.get(draftsPrefix(this.#namespace));
    return entries.map(({ key, value }) => parseDiscreetly(key, value) as Draft);
  }

  async discardDraft(name: string): Promise<void> {
    await this.#backend.publish([{ key: this.#draftKey(name), value: null }]);
  }

  async publishDraft(name: string, given: PublishOptions): Promise<Release> {
    const key = this.#draftKey(name);
    const options = publishOptions(given);
    const entry = await entryOf(this.#backend, key);
    if (entry === undefined)
      throw new ConfigError(
        'CONFIG_NO_DRAFT',
        `${this.#namespace} has no draft ${name}; drafts() lists them`,
      );
    const draft = parseDiscreetly(key, entry.value) as Draft;
    const { author = draft.author, note = draft.note, ifVersion = draft.basedOn } = options;
    return this.#release(
      (last, sample) => withValues(last, draft.values, options.to, sample),
      { ...options, author, note, ifVersion },
      { also: [{ key, value: null, ifRevision: entry.revision }] },
    );
  }

  #draftKey(name: string): string {
    return draftsPrefix(this.#namespace) + nameOption('name', name);
  }

  async #version(version: number): Promise<Release> {
    const entry = await entryOf(this.#backend, versionKey(this.#namespace, version));
    if (entry !== undefined) return readRelease(entry);
    throw new ConfigError(
      'CONFIG_NO_VERSION',
      `${this.#namespace} has no version ${String(version)}, or not any more`,
    );
  }

  async #changeTrial(
    verb: string,
    key: string,
    given: TrialOptions,
    change: (last: Rollout, trial: Trial) => Rollout,
  ): Promise<Release> {
    if (typeof key !== 'string') throw new InvalidOptionError('key', key, 'a key that is on trial');
    const { note = `${verb} the trial of ${key}`, ...options } = trialOptions(given);
    return this.#release((last) => change(last, this.#trialOf(last, key)), { ...options, note });
  }

  /** The trial of a key; without a key, the only one. */
  #trialOf({ trials }: Rollout, key: string | undefined): Trial {
    const [trial, another] = key === undefined ? trials : trialsOf(trials, [key]);
    if (trial !== undefined && another === undefined) return trial;
    const running = trials.flatMap(({ values }) => Object.keys(values)).join(', ') || 'none';
    const problem =
      key === undefined
        ? 'has several trials, so name a key to widen, promote or abort'
        : `has no trial of ${key}`;
    throw new ConfigError('CONFIG_NO_TRIAL', `${this.#namespace} ${problem}; keys on trial: ${running}`);
  }

  async #release(
    step: Step,
    { author, note, ...conditions }: PublishOptions,
    { also = [], joins = false }: { readonly also?: readonly EntryWrite[]; readonly joins?: boolean } = {},
  ): Promise<Release> {
    const namespace = this.#namespace;
    const lineage = new Lineage(this.#backend, this.#runtime, namespace);
    for (;;) {
      const held = this.#held();
      const current = await entryOf(this.#backend, releaseKey(namespace));
      const stored = current && readRelease(current);
      const succession = await lineage.succession(current);
      const { kind, writes } = await lineage.relate(stored, held);
      if (kind === 'foreign' && !joins) throw foreignError(namespace);
      const last = stored ?? held?.release ?? NO_RELEASE;
      this.#checkConditions(last, conditions);
      const version = last.version + 1;
      const next = storedRollout(step(rolloutOf(last), `${namespace}/${String(version)}/`));
      const release: Release = { version, ...next, author, note, at: this.#runtime.now() };
      const parent =
        stored === undefined && held ? [{ key: versionKey(namespace, last.version), value: held.text }] : [];
      const result = await this.#backend.publish([
        ...releaseWrites(namespace, release, current),
        ...parent,
        ...succession(release),
        ...writes,
        ...also,
      ]);
      if (result.state === 'published') return release;
      if (also.some(({ key }) => key === result.key))
        throw new ConfigError('CONFIG_CONFLICT', `${result.key} has changed meanwhile; read it again`);
      // Somebody published in between. With `ifVersion` the next round says so.
    }
  }

  #checkConditions({ version, at }: Release, { ifVersion = version, ifAt = at }: PublishOptions): void {
    if (ifVersion === version && ifAt === at) return;
    const other =
      ifVersion === version ? 'another release than the one with that time' : `not ${String(ifVersion)}`;
    throw new ConfigError(
      'CONFIG_CONFLICT',
      `version ${String(version)} of ${this.#namespace} is in force, ${other}`,
    );
  }
}

/** The error of a service whose store has the releases of another history. */
export function foreignError(namespace: string): ConfigError {
  return new ConfigError(
    'CONFIG_HISTORY_CHANGED',
    `the store has another history of ${namespace} than this service: it is somebody else's, or was emptied and started again. ` +
      "Check the backend's connection URL; if it is correct, call reconcile('service') or reconcile('store') to keep those values",
  );
}

function withValues(last: Rollout, values: Values, to: Audience | undefined, sample: string): Rollout {
  return to === undefined ? publishToAll(last, values) : beginTrial(last, values, to, sample);
}

function trialOptions(options: TrialOptions): PublishOptions {
  return publishOptions(
    optionNames('options', options, { author: true, note: true, ifVersion: true, ifAt: true }),
  );
}
