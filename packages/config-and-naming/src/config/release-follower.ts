// The release that a service has in force, and the rules by which it takes the next one.
//
//   the next release ──▶ in force; a value that does not fit is reported, and its last good one stays
//   an older one of its history (the store was restored) ──▶ in force, and reported
//   none, or one of another history ──▶ refused and reported; the values and the saved copy stay
import { describeError, type ErrorReporter, type Health, type Runtime } from '@quorate/runtime';
import { HealthTracker } from '@quorate/runtime/internal';
import type { Backend, Entry, WatchEvent } from '../contract.js';
import { diffValues, NO_RELEASE, readRelease, type Release, releaseKey } from '../core/releases.js';
import { type ConfigInstance, newestValues, valueOf, valuesFor } from '../core/rollout.js';
import { ConfigError } from '../errors.js';
import { type HeldRelease, Lineage } from './lineage.js';
import type { CopyContent, EventContext, Follower } from '../mirror/mirror.js';
import { foreignError, ReleaseHistory } from './release-history.js';
import type { Parsed, ValueReader } from './value-reader.js';
import { Bell } from '../backends/watch-changes.js';

interface Host {
  readonly backend: Backend;
  readonly runtime: Runtime;
  readonly report: ErrorReporter;
  readonly namespace: string;
  readonly instance: ConfigInstance;
  readonly reader: ValueReader;
}

/** The values that a release gives one service. */
interface Reading {
  readonly values: ReadonlyMap<string, Parsed>;
  /** The error of each key whose value in this release does not fit. */
  readonly unfit: ReadonlyMap<string, unknown>;
}

/** Follows the releases of one namespace. */
export class ReleaseFollower implements Follower {
  /** Rings when the values or the refusal change. */
  readonly bell: Bell = new Bell();
  /** Undefined until something was published. */
  held: HeldRelease | undefined;
  /** Set while the store's state is refused. */
  refusal: ConfigError | undefined;
  /** Counts the releases that were not known to follow the one before. */
  gaps = 0;
  readonly #host: Host;
  /** Never stalled: a restart does not help, and without a copy it would lose the values. */
  readonly #health: HealthTracker;
  #reading: Reading = { values: new Map(), unfit: new Map() };
  #hasStarted = false;

  constructor(host: Host) {
    this.#host = host;
    this.#health = new HealthTracker(host.runtime, { stalledAfterMs: Infinity });
  }

  get release(): Release {
    return this.held?.release ?? NO_RELEASE;
  }

  get values(): ReadonlyMap<string, Parsed> {
    return this.#reading.values;
  }

  health(): Health {
    return this.#health.health();
  }

  /** Ends the start. Throws unless every key has a value. */
  started(): void {
    const { namespace, reader } = this.#host;
    this.#hasStarted = true;
    const missing = reader.keys.filter((key) => !this.values.has(key));
    if (missing.length === 0) return;
    const causes = missing.map((key) => this.#reading.unfit.get(key) ?? this.refusal);
    const why = [...new Set(causes.map((cause) => describeError(cause)))]
      .join('; ')
      .replaceAll('CONFIG_INVALID: ', '');
    throw new ConfigError('CONFIG_INVALID', `${missing.join(', ')} of ${namespace} has no value: ${why}`, {
      cause: causes[0],
    });
  }

  async load({ entries: [entry], identity = [], lastGood = {} }: CopyContent): Promise<void> {
    const held = entry && { release: readRelease(entry), text: entry.value, identity };
    const reading = await this.#read(held?.release ?? NO_RELEASE, async (key) =>
      Object.hasOwn(lastGood, key)
        ? this.#host.reader.read(key, lastGood[key]).catch(() => undefined)
        : undefined,
    );
    this.#use(held, reading);
  }

  copy(): CopyContent {
    if (this.held === undefined) return { entries: [] };
    const { text, identity } = this.held;
    const kept = [...this.values].filter(([key]) => this.#reading.unfit.has(key));
    const lastGood = Object.fromEntries(kept.map(([key, { published }]) => [key, published ?? null]));
    return {
      entries: [{ key: releaseKey(this.#host.namespace), value: text, revision: 0 }],
      identity,
      lastGood,
    };
  }

  async take(event: WatchEvent, { signal }: EventContext): Promise<boolean> {
    if (event.type !== 'current') {
      const isRelease = ({ key }: { readonly key: string }): boolean =>
        key === releaseKey(this.#host.namespace);
      const entry = event.entries.find(isRelease);
      if (entry !== undefined) await this.#takeRelease(entry, event.type === 'change', signal);
      else if (event.type === 'resync' || event.removed.some(isRelease)) await this.#takeNothing(signal);
    }
    return this.refusal === undefined;
  }

  async #takeNothing(signal: AbortSignal): Promise<void> {
    if (this.held !== undefined) {
      const { namespace } = this.#host;
      const message =
        `the store has no release of ${namespace} any more: it was emptied, or is another one. Restore it, ` +
        "or publish through a service that has the values; reconcile('service') writes them back as they are";
      this.#refuse(new ConfigError('CONFIG_HISTORY_CHANGED', message));
    } else if (this.values.size === 0 || this.refusal !== undefined) {
      const reading = await this.#read(NO_RELEASE, () => Promise.resolve(undefined));
      signal.throwIfAborted();
      this.#use(undefined, reading);
    }
  }

  async #takeRelease(entry: Entry, isChange: boolean, signal: AbortSignal): Promise<void> {
    const { backend, runtime, namespace, reader } = this.#host;
    const { held } = this;
    let release: Release;
    try {
      release = readRelease(entry);
    } catch (error) {
      this.#refuse(error as ConfigError);
      return;
    }
    const lineage = new Lineage(backend, runtime, namespace);
    const isNext = isChange && this.refusal === undefined && release.version === this.release.version + 1;
    const relation =
      isNext && held !== undefined
        ? ({ kind: 'continued', identity: held.identity, writes: [] } as const)
        : await lineage.relate(release, held, { signal });
    if (relation.kind === 'foreign') {
      signal.throwIfAborted();
      this.#refuse(foreignError(namespace));
      return;
    }
    const wasAsked = !isNext && held !== undefined && backend.capabilities.durable;
    if (wasAsked && !(await lineage.has(release, entry.value, { signal })))
      throw new ConfigError(
        'CONFIG_HISTORY_CHANGED',
        `the history of ${namespace} changed while it was read`,
      );
    // A store without an identity gains it here. A service that may only read leaves that to the next publish.
    const first = relation.writes.filter(({ ifRevision }) => ifRevision === 0);
    if (first.length > 0) await backend.publish(first, { signal }).catch(() => undefined);

    const isSame = entry.value === held?.text && this.values.size === reader.keys.length;
    const reading = isSame
      ? this.#reading
      : await this.#read(release, this.#lastGood(release, isNext, signal));
    signal.throwIfAborted();
    if (relation.kind === 'set back') this.#reportLoss(release);
    if (!isNext) this.gaps++;
    this.#use({ release, text: entry.value, identity: relation.identity }, reading);
  }

  /** Finds the value that a service would have if it had followed every release before this one. */
  #lastGood(
    release: Release,
    isNext: boolean,
    signal: AbortSignal,
  ): (key: string) => Promise<Parsed | undefined> {
    const { backend, runtime, namespace, reader, instance } = this.#host;
    let history: readonly Release[] | undefined;
    return async (key) => {
      const published = (one: Release): unknown => valueOf(valuesFor(one, instance), key);
      const inForce = this.values.get(key);
      if (isNext || published(release) === undefined || !reader.canOpen(key, published(release)))
        return inForce;
      history ??= await new ReleaseHistory(backend, runtime, namespace).list({ signal });
      const earlier = history.filter(({ version }) => version < release.version);
      for (const one of history.at(-1)?.version === 1 ? [...earlier, NO_RELEASE] : earlier) {
        const value = await reader.read(key, published(one)).catch(() => undefined);
        if (value !== undefined) return value;
        // The values before an unset must not return, nor those before a change of the secret key.
        if (published(one) === undefined || !reader.canOpen(key, published(one))) break;
      }
      return inForce;
    };
  }

  async #read(release: Release, lastGood: (key: string) => Promise<Parsed | undefined>): Promise<Reading> {
    const { reader, instance } = this.#host;
    const reading = { values: new Map<string, Parsed>(), unfit: new Map<string, unknown>() };
    const all = valuesFor(release, instance);
    for (const key of reader.keys) {
      const published = valueOf(all, key);
      try {
        reading.values.set(key, await reader.read(key, published));
      } catch (error) {
        reading.unfit.set(key, error);
        const good = await lastGood(key);
        // A default is no stand-in for a secret that a starting service cannot decrypt.
        const isUsable = this.#hasStarted || good?.published !== undefined || reader.canOpen(key, published);
        if (good !== undefined && isUsable) reading.values.set(key, good);
      }
    }
    return reading;
  }

  /** Puts a release into force, all keys at once. */
  #use(held: HeldRelease | undefined, reading: Reading): void {
    const { namespace, report } = this.#host;
    const place = `version ${String(held?.release.version ?? 0)} of ${namespace}`;
    for (const [key, error] of reading === this.#reading ? [] : reading.unfit) {
      const kept = reading.values.get(key);
      const which = kept?.published === undefined ? 'the default' : 'the last good value';
      if (kept !== undefined) report(error, `${place} does not fit; ${which} stays`);
    }
    this.held = held;
    this.refusal = undefined;
    this.#reading = reading;
    if (reading.unfit.size === 0) this.#health.succeeded();
    for (const error of reading.unfit.values()) this.#health.failed(error);
    this.bell.ring();
  }

  #refuse(error: ConfigError): void {
    const { namespace, report } = this.#host;
    if (error.message !== this.refusal?.message)
      report(error, `this service keeps version ${String(this.release.version)} of ${namespace}`);
    this.refusal = error;
    this.#health.failed(error);
  }

  #reportLoss(release: Release): void {
    const { namespace, report } = this.#host;
    const keys = diffValues(newestValues(this.release), newestValues(release)).map(({ key }) => key);
    const message =
      `the store has lost version ${String(this.release.version)} of ${namespace}, as after a restore or a failover; ` +
      `publish again what is missing (keys that differ: ${keys.join(', ') || 'none'})`;
    report(
      new ConfigError('CONFIG_HISTORY_CHANGED', message),
      `this service takes version ${String(release.version)} of the store`,
    );
  }
}
