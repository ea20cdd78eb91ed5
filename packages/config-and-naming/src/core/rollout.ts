// Trials: values of some keys for a part of the fleet. The others keep the values that are for everybody.
//
//   publish with `to` ──▶ trial ──promote, or a publish of its key for everybody──▶ for everybody
//                         │ ▲ └──abort──▶ gone
//                         └─┘ widen: the sample stays, so nobody drops out
//
// A release lists its trials in `trials`. It also has the newest one in `values`, `to` and `before`, for readers that know
// one trial only: they never give a trial to more instances than it is for.
import { hash } from 'node:crypto';
import { InvalidOptionError, numberOption, optionNames } from '@quorate/runtime';

/** The part of a fleet that gets a release: the instances that fit both conditions. */
export interface Audience {
  /**
   * The share of the instances, from 0 to 1. A larger share of one trial contains every smaller one.
   * @defaultValue 1
   */
  readonly share?: number | undefined;
  /** Labels that an instance must have, such as `{ zone: 'a' }`. */
  readonly labels?: Readonly<Record<string, string>> | undefined;
}

/** A service that reads a configuration. */
export interface ConfigInstance {
  readonly id: string;
  readonly labels: Readonly<Record<string, string>>;
}

/** Values that a part of the fleet has. A key is in one trial at most. */
export interface Trial {
  /** `null` stands for the key's default. */
  readonly values: Readonly<Record<string, unknown>>;
  readonly to: Audience;
  /** Decides which instances are in the share. Trials with different samples choose independently. */
  readonly sample: string;
}

/** Checks an audience, and returns a copy. */
export function audienceOption(audience: Audience): Audience {
  const { share, labels } = optionNames('to', audience, { share: true, labels: true });
  if (Array.isArray(audience)) throw new InvalidOptionError('to', audience, 'an object');
  if (share !== undefined) numberOption('to.share', share, { max: 1 });
  if (
    labels !== undefined &&
    !(isObject(labels) && Object.values(labels).every((one) => typeof one === 'string'))
  )
    throw new InvalidOptionError('to.labels', labels, 'an object of texts, or left out');
  return { ...audience, ...(labels && { labels: { ...labels } }) };
}

type Values = Readonly<Record<string, unknown>>;

/** Whether a value is an object and no list. */
export function isObject(value: unknown): value is Values {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** A release, as far as its audiences go. */
interface StoredRollout {
  readonly values: Values;
  readonly to?: Audience | undefined;
  readonly before?: Values | undefined;
  readonly trials?: readonly Trial[] | undefined;
}

/** The values for everybody, and the trials, the newest last. */
export interface Rollout {
  readonly stable: Values;
  readonly trials: readonly Trial[];
}

export function rolloutOf({ values, to, before = {}, trials }: StoredRollout): Rollout {
  if (to === undefined) return { stable: values, trials: [] };
  if (trials !== undefined) return { stable: before, trials };
  // A publisher that knows one trial only chose instances by their id alone.
  const tried = differences(before, values);
  return { stable: before, trials: isEmpty(tried) ? [] : [{ values: tried, to, sample: '' }] };
}

export function storedRollout({ stable, trials }: Rollout): StoredRollout {
  const newest = trials.at(-1);
  if (newest === undefined) return { values: stable };
  return { values: merged(stable, newest.values), to: newest.to, before: stable, trials };
}

/** The values that a release means for an instance. */
export function valuesFor(release: StoredRollout, instance: ConfigInstance): Values {
  const { stable, trials } = rolloutOf(release);
  return merged(stable, ...trials.filter((one) => isAmong(one, instance)).map(({ values }) => values));
}

/** The values of a release for an instance that is in every trial. */
export function newestValues(release: StoredRollout): Values {
  const { stable, trials } = rolloutOf(release);
  return merged(stable, ...trials.map(({ values }) => values));
}

/** Gives values to everybody. Their keys leave their trials. */
export function publishToAll({ stable, trials }: Rollout, values: Values): Rollout {
  return { stable: merged(stable, values), trials: without(trials, values) };
}

/** Begins a trial. If one of its keys is on trial already, it keeps that sample in place of `sample`. */
export function beginTrial(
  { stable, trials }: Rollout,
  values: Values,
  to: Audience,
  sample: string,
): Rollout {
  const [earlier] = trialsOf(trials, Object.keys(values));
  const tried = Object.fromEntries(Object.entries(values).map(([key, value]) => [key, value ?? null]));
  const trial = { values: tried, to, sample: earlier?.sample ?? sample };
  return { stable, trials: [...without(trials, values), ...(isEmpty(tried) ? [] : [trial])] };
}

/** Takes a trial out. With `to` it goes on for that audience. */
export function replaceTrial({ stable, trials }: Rollout, trial: Trial, to?: Audience): Rollout {
  return { stable, trials: [...trials.filter((one) => one !== trial), ...(to ? [{ ...trial, to }] : [])] };
}

/** The trials that have one of these keys. */
export function trialsOf(trials: readonly Trial[], keys: readonly string[]): readonly Trial[] {
  return trials.filter(({ values }) => keys.some((key) => Object.hasOwn(values, key)));
}

/** The values that turn `from` into `to`; `null` for a key that `to` lacks. */
export function differences(from: Values, to: Values): Values {
  return Object.fromEntries(
    Object.keys({ ...from, ...to })
      .map((key) => [key, valueOf(to, key) ?? null] as const)
      .filter(([key, value]) => JSON.stringify(valueOf(from, key) ?? null) !== JSON.stringify(value)),
  );
}

/** The value of a key, never that of the object's prototype. */
export function valueOf(values: Values, key: string): unknown {
  return Object.hasOwn(values, key) ? values[key] : undefined;
}

export function isEmpty(values: Values): boolean {
  return Object.keys(values).length === 0;
}

/** Later values win, and `null` or `undefined` takes a key out. */
function merged(...all: readonly Values[]): Values {
  const entries = new Map(all.flatMap((values) => Object.entries(values)));
  return Object.fromEntries([...entries].filter(([, value]) => value !== undefined && value !== null));
}

function without(trials: readonly Trial[], taken: Values): readonly Trial[] {
  return trials.flatMap((trial) => {
    const left = Object.entries(trial.values).filter(([key]) => !Object.hasOwn(taken, key));
    return left.length === 0 ? [] : [{ ...trial, values: Object.fromEntries(left) }];
  });
}

function isAmong({ to: { share = 1, labels }, sample }: Trial, instance: ConfigInstance): boolean {
  const draw = hash('sha256', sample + instance.id, 'buffer').readUInt32BE();
  const fits = ([name, value]: [string, string]): boolean => instance.labels[name] === value;
  return draw / 2 ** 32 < share && Object.entries(labels ?? {}).every(fits);
}
