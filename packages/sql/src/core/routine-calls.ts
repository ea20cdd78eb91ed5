/** Reads from the toolkit's migrations of PostgreSQL which of their routines call each other. */
import type { PreparedMigration } from './migrations.js';

/** A role that could run the routine `caller` before a migration needs the right to run `callee` after it. */
export type NeededRight = readonly [caller: string, callee: string];

const ROUTINE =
  /^\s*(create|drop)\s+(?:or\s+replace\s+)?(?:function|procedure)\s+(?:if\s+exists\s+)?(?:"\w+"\.)?(\w+)([^]*)/i;

/** Each routine with the words of its definitions that stand before a parenthesis. Overloads count as one routine. */
type Calls = Map<string, readonly string[]>;

/**
 * The rights that keep existing routines working after the migration `id`: for the routines that they newly call, directly or
 * through others, and for themselves if the migration drops them and creates them again.
 */
export function neededRights(migrations: readonly PreparedMigration[], id: number): NeededRight[] {
  const before: Calls = new Map();
  for (const one of migrations) if (one.id < id) apply(before, one);
  const after = new Map(before);
  const dropped = migrations.filter((one) => one.id === id).flatMap((one) => apply(after, one));
  return [...before.keys()].flatMap((caller) => {
    const had = reachedFrom(before, caller);
    return [...reachedFrom(after, caller)]
      .filter((callee) => !had.has(callee) || dropped.includes(callee))
      .map((callee): NeededRight => [caller, callee]);
  });
}

/** Adds the definitions of a migration to `calls`, and returns the routines that it drops. */
function apply(calls: Calls, { statements }: PreparedMigration): string[] {
  const dropped: string[] = [];
  for (const statement of statements) {
    const [, verb, name = '', body = ''] = ROUTINE.exec(statement.replaceAll(/--.*/g, '')) ?? [];
    if (verb === undefined) continue;
    if (verb.toLowerCase() === 'drop') {
      calls.delete(name);
      dropped.push(name);
    } else calls.set(name, [...(calls.get(name) ?? []), ...(body.match(/\b\w+(?=\s*\()/g) ?? [])]);
  }
  return dropped;
}

/** A routine and all that it calls, directly or through others. */
function reachedFrom(calls: Calls, routine: string): Set<string> {
  const reached = new Set(calls.has(routine) ? [routine] : []);
  for (const name of reached)
    for (const word of calls.get(name) ?? []) if (calls.has(word)) reached.add(word);
  return reached;
}
