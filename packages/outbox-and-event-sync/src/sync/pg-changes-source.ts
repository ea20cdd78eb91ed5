/** The collect step over PostgreSQL's logical replication: a full load, then every change, without a gap. */
import { identifierOption, InvalidOptionError } from '@quorate/runtime';
import type { SqlRow } from '@quorate/sql';
import {
  pgChanges,
  type PgChangesOptions,
  type PgRow,
  type PgTable,
  UNCHANGED,
} from '@quorate/sql/pg-changes';
import type { Change, SyncSource } from './contract.js';
import { fromJsonText, JSON_TYPE_OIDS } from './json-columns.js';
import { versionOf } from './version.js';

/** Options of {@link pgChangesSource}: those of `pgChanges`, and the table. */
export interface PgChangesSourceOptions extends Omit<PgChangesOptions, 'signal'> {
  /** A table of the publication, as `name` or `schema.name`. Its other tables are ignored. */
  readonly table: string;
  /** The column with the primary key. */
  readonly key: string;
  /** A column with an integer that rises with every change of the row. */
  readonly version: string;
}

/**
 * A source that never ends: all rows of a table, then each transaction as a batch, acknowledged when the target has it. After a
 * crash the last transactions may come again, in their order.
 *
 * The target has to hold nothing but this copy: a TRUNCATE empties it, and so does a full load that begins anew. Updates lack
 * large values that did not change; set `replica identity full` if the validation needs them.
 */
export function pgChangesSource(options: PgChangesSourceOptions): SyncSource<SqlRow> {
  const { table, key, version, ...stream } = options;
  const { types } = stream;
  if (types !== undefined)
    stream.types = {
      getTypeParser(oid) {
        const parse = types.getTypeParser(oid);
        return JSON_TYPE_OIDS.includes(oid) ? (text) => fromJsonText(text, parse) : parse;
      },
    };
  for (const [option, name] of Object.entries({ table, key, version })) identifierOption(option, name);
  const isOurs = ({ schema, name }: PgTable): boolean => table === name || table === `${schema}.${name}`;
  const keyOf = (row: PgRow): string => {
    if (!Object.hasOwn(row, key))
      throw new InvalidOptionError('key', key, `the replica identity of ${table}`);
    return String(row[key]);
  };
  const deletion = (old: PgRow): Change<SqlRow> => ({ key: keyOf(old), version: undefined, row: undefined });
  const upsert = (row: PgRow, old: PgRow = row): Change<SqlRow>[] => {
    // With `replica identity full` the former row has the values that were not sent again.
    const sent = Object.entries(row)
      .map(([name, value]) => [name, value === UNCHANGED ? (old[name] ?? value) : value] as const)
      .filter(([, value]) => value !== UNCHANGED);
    const change = {
      key: keyOf(row),
      version: versionOf(version, row[version]),
      row: Object.fromEntries(sent),
      ...(sent.length < Object.keys(row).length && { base: keyOf(old) }),
    };
    return keyOf(old) === change.key ? [change] : [change, deletion(old)];
  };
  return {
    async *collect(after, signal) {
      let position = after;
      // The slot decides where to begin: a saved position could skip changes after a fail-over.
      for await (const batch of pgChanges({ ...stream, ...(signal && { signal }) })) {
        // Rows of an earlier load may have been deleted since, and no change will say so.
        let reset = batch.snapshot && batch.first && position !== undefined;
        let changes: Change<SqlRow>[] = [];
        for (const change of batch.changes) {
          if (change.kind === 'truncate' && change.tables.some(isOurs)) [reset, changes] = [true, []];
          if (!('table' in change) || !isOurs(change.table)) continue;
          if (change.kind === 'delete') changes.push(deletion(change.old));
          else changes.push(...upsert(change.row, change.kind === 'update' ? change.old : undefined));
        }
        if (reset || changes.length > 0) {
          position = batch.position?.toString() ?? position ?? '0';
          yield { changes, position, reset };
        }
        batch.acknowledge();
      }
    },
  };
}
