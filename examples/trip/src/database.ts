// PostgreSQL at DATABASE_URL. Without that variable, PGlite keeps the data in this process until it ends.
import { PGlite } from '@electric-sql/pglite';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { pgliteDatabase } from '@quorate/sql/pglite';
import { barrierSchema, tccSagaSchema } from '@quorate/tcc-saga';
import { Pool } from 'pg';
import { TABLES } from './trip.ts';

const url = process.env['DATABASE_URL'];
const client = url ? new Pool({ connectionString: url }) : await PGlite.create();

export const db = client instanceof Pool ? pgDatabase(client) : pgliteDatabase(client);
export const disconnect = (): Promise<void> => (client instanceof Pool ? client.end() : client.close());

for (const schema of [tccSagaSchema, barrierSchema]) await migrate(db, schema);
for (const table of TABLES) await db.query(table);
