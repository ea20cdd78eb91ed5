/** Checks of the arguments of calls. */
import {
  choiceOption,
  identifierOption,
  integerOption,
  InvalidOptionError,
  optionNames,
} from '@quorate/runtime';
import { isDate, isIdentifier, MAX_IDENTIFIER_BYTES } from '@quorate/runtime/internal';
import type { Expiry } from '../core/transactions.js';
import type { ExpiryOptions, ReadLevel, TransactionStep, WriteOptions } from './contract.js';
import { ReplicationError } from '../errors.js';
import type { CheckedStep } from './source.js';

/** The most keys of a page, a transaction or a read. */
export const MAX_KEYS = 1_000;
/** A hundred years. A longer time is more likely a mistake, such as a wrong unit. */
const MAX_TTL_MS = 100 * 365.25 * 86_400_000;

/** The expiry that the options of a write ask for. Throws `InvalidOptionError`. */
export function expiryOption(
  { ttlMs, expiresAt }: ExpiryOptions,
  clock: { now(): number },
): Expiry | undefined {
  if (ttlMs !== undefined && expiresAt !== undefined)
    throw new InvalidOptionError('expiresAt', expiresAt, 'left out where ttlMs is given');
  if (ttlMs !== undefined) return { ttlMs: integerOption('ttlMs', ttlMs, { min: 1, max: MAX_TTL_MS }) };
  if (expiresAt === undefined || expiresAt === null) return undefined;
  if (!isDate(expiresAt) || Number.isNaN(expiresAt.getTime()))
    throw new InvalidOptionError('expiresAt', expiresAt, 'a valid Date, or null');
  const [atMs, nowMs] = [expiresAt.getTime(), clock.now()];
  if (atMs > nowMs && atMs <= nowMs + MAX_TTL_MS) return { atMs };
  const wanted = `within a hundred years after ${new Date(nowMs).toISOString()}, the time of this node`;
  throw new InvalidOptionError('expiresAt', expiresAt.toISOString(), wanted);
}

/** Like {@link expiryOption}, but a deletion takes none. */
export function expiryOfWrite(
  options: ExpiryOptions,
  deletes: boolean,
  clock: { now(): number },
): Expiry | undefined {
  const expiry = expiryOption(options, clock);
  if (expiry === undefined || !deletes) return expiry;
  const name = 'ttlMs' in expiry ? 'ttlMs' : 'expiresAt';
  throw new InvalidOptionError(name, options[name], 'left out in a deletion');
}

/** Refuses a causal context in a mode that has none. */
export function refuseContext({ context }: WriteOptions, mode: string): void {
  if (context === undefined) return;
  throw new ReplicationError(
    'UNSUPPORTED',
    `the mode ${mode} keeps no siblings, so it takes no \`context\`; use \`update\``,
  );
}

/** Checks a prefix or an end of a range. */
export function boundOption(name: string, value: unknown): string | undefined {
  if (value === undefined || (typeof value === 'string' && (value === '' || isIdentifier(value))))
    return value;
  const wanted = `a string of at most ${String(MAX_IDENTIFIER_BYTES)} bytes of UTF-8 without control characters`;
  throw new InvalidOptionError(name, value, wanted);
}

export function checkLevel(level: ReadLevel | undefined): void {
  if (typeof level === 'object') optionNames('level', level, { atLeast: true });
  else checkLevelName(level);
}

/** A mistyped level must not pass for `eventual`. Unlike {@link checkLevel}, it lets a token come with other fields. */
export function checkLevelName(level: ReadLevel | undefined): void {
  if (level !== undefined && typeof level !== 'object') choiceOption('level', level, ['eventual', 'newest']);
}

/** Checks a list of keys or steps. */
export function checkList(name: string, list: unknown): void {
  if (!Array.isArray(list)) throw new InvalidOptionError(name, list, 'an array');
  if (list.length <= MAX_KEYS) return;
  throw new ReplicationError(
    'TOO_LARGE',
    `there are ${String(list.length)} ${name}, and one call takes ${String(MAX_KEYS)}; split it`,
  );
}

const STEP = { type: true, key: true, ifVersion: true } as const;

/** Checks the steps of a transaction. */
export function stepsOption<T>(
  steps: readonly TransactionStep<T>[],
  clock: { now(): number },
): CheckedStep<T>[] {
  checkList('steps', steps);
  const keys = new Set<string>();
  const checked = steps.map((step, at): CheckedStep<T> => {
    const name = `steps[${String(at)}]`;
    const type = choiceOption(`${name}.type`, (step as Partial<typeof step> | null)?.type, [
      'write',
      'delete',
      'check',
    ]);
    if (step.type === 'write')
      optionNames(name, step, { ...STEP, value: true, ttlMs: true, expiresAt: true });
    else optionNames(name, step, STEP);
    const { key, ifVersion } = step;
    if (keys.has(identifierOption(`${name}.key`, key)))
      throw new InvalidOptionError(`${name}.key`, key, 'in one step only');
    keys.add(key);
    if (type === 'check' || 'ifVersion' in step) checkVersion(`${name}.ifVersion`, ifVersion);
    if (step.type !== 'write') return { type, key, ifVersion, value: undefined, expiry: undefined };
    if (step.value === undefined)
      throw new InvalidOptionError(`${name}.value`, undefined, 'defined; or delete the key');
    return { type, key, ifVersion, value: step.value, expiry: expiryOption(step, clock) };
  });
  if (checked.some(({ type }) => type !== 'check')) return checked;
  throw new InvalidOptionError(
    'steps',
    steps,
    'a list with a write or a deletion; to read several keys, use readMany',
  );
}

/** Refuses a condition that no read can have given. */
export function checkVersion(name: string, version: unknown): void {
  if (typeof version !== 'string' && version !== null)
    throw new InvalidOptionError(name, version, 'the version of a read, or null');
}
