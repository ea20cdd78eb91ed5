/**
 * Keeps the processes of an earlier release working under a role that has only the grants of `printGrants`.
 *
 * PostgreSQL checks the caller's right on each routine that a routine calls, and forgets the grants of a dropped one. So a
 * migration that makes a routine call a new one, or creates a routine again, passes that routine's grants on in its own
 * transaction. The toolkit's routines run with the rights of their caller, so no role reaches more rows than before.
 */
import type { Dialect } from '../contract.js';
import { neededRights } from '../core/routine-calls.js';
import { sql } from '../sql.gen.js';
import type { PreparedSet } from './migration-set.js';

/** Statements that run in the transaction of a migration, around its own. They are no part of its checksum. */
export interface KeptRights {
  readonly before: readonly string[];
  readonly after: readonly string[];
}

/** The statements for the migration `id`. Most migrations need none. */
export function keptRights(dialect: Dialect, set: PreparedSet, id: number): KeptRights {
  const rights = set.isOurs && dialect === 'postgres' ? neededRights(set.migrations, id) : [];
  if (rights.length === 0) return { before: [], after: [] };
  const pairs = rights.map(([caller, callee]) => `('${caller}', '${callee}')`).join(',\n    ');
  return {
    before: [sql['note-rights.postgres'].replace('{pairs}', pairs).replace('{schema}', () => schemaOf(set))],
    after: [sql['pass-rights.postgres']],
  };
}

/** An expression for the name of the schema that has the routines. A search path begins with it. */
function schemaOf({ schema, searchPath }: PreparedSet): string {
  // The option `schema` of a database allows only letters, digits and underscores.
  return schema === undefined || searchPath !== undefined ? 'current_schema()' : schema.replaceAll('"', `'`);
}
