// The statements of the audit and of the inspector.
import { join } from 'node:path';
import { statementsIn } from '../src/sql.ts';

export const sql = statementsIn((name) => join(import.meta.dirname, `sql/${name}.sql`));
