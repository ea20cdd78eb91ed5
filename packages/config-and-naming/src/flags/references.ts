// Replaces each `{ "$ref": name }` of a flag file by that entry of `$evaluators`. flagd's evaluator does it on the text, in one
// pass: it misses references between entries, and takes a `$` in them for a pattern of replacement.
import { isObject } from '../core/rollout.js';

/** The most values and characters that references between evaluators may add: a few that double would fill the memory. */
const MAX_ADDED = 4_000_000;

/** Flags without the references that could be followed. */
export interface ResolvedFlags {
  readonly flags: Readonly<Record<string, unknown>>;
  /** By flag, why a reference in its targeting was left as it is. */
  readonly problems: ReadonlyMap<string, string>;
}

/** Resolves the references in `flags`. Throws a RangeError if they grow too large or too deep. */
export function resolveReferences(flags: ResolvedFlags['flags'], evaluators: unknown): ResolvedFlags {
  const problems = new Map<string, string>();
  let added = 0;
  const resolve = (value: unknown, trail: readonly string[], note: (problem: string) => void): unknown => {
    if (trail.length > 1) added += typeof value === 'string' ? value.length + 1 : 1;
    if (added > MAX_ADDED)
      throw new RangeError(`they add more than ${String(MAX_ADDED)} values and characters`);
    if (Array.isArray(value)) return value.map((part) => resolve(part, trail, note));
    if (!isObject(value)) return value;
    const name = value['$ref'];
    if (typeof name !== 'string' || Object.keys(value).length > 1)
      return mapMembers(value, (part) => resolve(part, trail, note));
    if (trail.includes(name))
      note(`$ref ${JSON.stringify(name)} refers to itself: ${[...trail, name].join(', ')}`);
    else if (isObject(evaluators) && Object.hasOwn(evaluators, name))
      return resolve(evaluators[name], [...trail, name], note);
    else note(`$ref ${JSON.stringify(name)} names no entry of $evaluators`);
    return value;
  };
  const resolveFlag = (flag: unknown, key: string): unknown =>
    isObject(flag)
      ? mapMembers(flag, (part, member) =>
          resolve(part, [], (problem) => {
            if (member === 'targeting') problems.set(key, problem);
          }),
        )
      : resolve(flag, [], () => undefined);
  return { flags: mapMembers(flags, resolveFlag), problems };
}

function mapMembers(
  value: Readonly<Record<string, unknown>>,
  change: (part: unknown, name: string) => unknown,
): Readonly<Record<string, unknown>> {
  return Object.fromEntries(Object.entries(value).map(([name, part]) => [name, change(part, name)]));
}
