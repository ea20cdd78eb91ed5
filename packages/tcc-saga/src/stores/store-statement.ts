/** The statement that writes the states of sagas in PostgreSQL, and the function that keeps its plan. */
import { HISTORY_SQL } from '@quorate/sql/internal';
import { sql } from '../sql.gen.js';

/** Migration 4 contains `store.sql`, so a change to that file needs a new migration with a new function. */
export const STORE: string = sql.store.replace('{history}', HISTORY_SQL.postgres);

/** Creates the function. */
export const STORE_FUNCTION: string = sql['saga-4.postgres'].replace('{store}', () =>
  sql.store.replace('{history}', () => '$22'),
);

const PARAMETERS = Array.from({ length: 21 }, (_, at) => `$${String(at + 1)}`);

/** Has the parameters, the effect and the result of {@link STORE}. */
export const STORE_CALL = `select at, mail, locked from saga_instance_store(${PARAMETERS.join(', ')}, ${HISTORY_SQL.postgres})`;
