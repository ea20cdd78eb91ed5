// Finds the members of a value that its schema drops in silence, as most schemas do with a misspelt one.
import { isDeepStrictEqual } from 'node:util';
import { nearestName } from '@quorate/runtime/internal';
import { isPlainObject } from '../core/json-values.js';

/** The most members of one value that are examined: each costs a run of the schema. */
const MAX_EXAMINED = 20;

/** A member that the schema's output lacks. */
export interface IgnoredMember {
  /** Names and indexes, from the top of the value. */
  readonly path: readonly (string | number)[];
  readonly meant: string | undefined;
}

/**
 * The members of `given` that have no effect on `output`, which `parse` made of it. A schema may also rename or combine
 * members, so one counts only if nonsense in its place changes nothing.
 */
export async function ignoredMembers(
  given: unknown,
  output: unknown,
  parse: (given: unknown) => Promise<unknown>,
): Promise<readonly IgnoredMember[]> {
  const ignored: IgnoredMember[] = [];
  for (const member of missingMembers(given, output, []).slice(0, MAX_EXAMINED)) {
    const other = await parse(withNonsense(given, member.path)).catch(() => undefined);
    if (isDeepStrictEqual(other, output)) ignored.push(member);
  }
  return ignored;
}

/** Names an ignored member of the value of `key`, and the likely cure. */
export function describeIgnored(key: string, { path, meant }: IgnoredMember): string {
  const problem = `${[key, ...path].join('.')} is not in the schema`;
  if (path.at(-1) === '<<') return `${problem}; YAML 1.2 has no merge keys, so write the members out`;
  return meant === undefined ? problem : `${problem}; did you mean ${meant}?`;
}

function missingMembers(
  given: unknown,
  output: unknown,
  path: IgnoredMember['path'],
): readonly IgnoredMember[] {
  if (given === output) return [];
  if (Array.isArray(given) && Array.isArray(output))
    return given.flatMap((part, index) => missingMembers(part, output[index], [...path, index]));
  if (!isPlainObject(given) || !isPlainObject(output)) return [];
  return Object.entries(given).flatMap(([name, part]) => {
    if (Object.hasOwn(output, name)) return missingMembers(part, output[name], [...path, name]);
    if (name.startsWith('$') || name === '//') return [];
    return [{ path: [...path, name], meant: nearestName(name, Object.keys(output)) }];
  });
}

function withNonsense(value: unknown, [first, ...rest]: IgnoredMember['path']): unknown {
  if (first === undefined) return { nonsense: [] };
  if (Array.isArray(value))
    return value.map((part: unknown, index) => (index === first ? withNonsense(part, rest) : part));
  return isPlainObject(value) ? { ...value, [first]: withNonsense(value[first], rest) } : value;
}
