import { isUndefinedColumn, isUndefinedTable } from '../core/classify.js';
import { SqlError } from '../errors.js';

/**
 * Tables of this toolkit are missing, or are those of another version. Nothing was done. The message says which migration to
 * run. Code `SCHEMA_MISSING`.
 */
export class MissingSchemaError extends SqlError {
  static override readonly brand: string = '@quorate/sql#MissingSchemaError';

  /** `elsewhere` says how to reach a table that lies in another schema. */
  constructor(schema: string, cause: unknown, elsewhere?: string) {
    const what = isUndefinedColumn(cause)
      ? 'a table of another version lacks a column'
      : 'a table is missing';
    const cure =
      elsewhere === undefined || isUndefinedColumn(cause)
        ? `run migrate(db, ${schema}) on this database, or check the option schema`
        : `${elsewhere}. Only if no schema has it, run migrate(db, ${schema}) on this database`;
    super('SCHEMA_MISSING', `${what}; ${cure}`, { cause });
  }
}

/** Runs statements on the tables of `schema`, the name of an exported one such as `inboxSchema`. */
export async function withSchema<T>(schema: string, run: () => Promise<T>, elsewhere?: string): Promise<T> {
  try {
    return await run();
  } catch (error) {
    throw isUndefinedTable(error) || isUndefinedColumn(error)
      ? new MissingSchemaError(schema, error, elsewhere)
      : error;
  }
}
