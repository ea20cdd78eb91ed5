/** Checks how the service's own clients rename columns and parse values, with one statement through each. */
import { describeError } from '@quorate/runtime';
import type { Dialect, SqlDatabase } from '@quorate/sql';
import { clientFlaws } from '@quorate/sql/internal';
import { postgresDatabase } from '@quorate/sql/postgres';
import { databaseOf } from '../database.js';
import { type Finding, finding } from './checks.js';
import { type ExportedClient, read } from './exported-clients.js';

/** The finding for all database clients among `clients`. */
export async function clientSettings(clients: readonly ExportedClient[]): Promise<Finding> {
  const databases = clients.filter(({ kind }) => kind !== 'redis' && kind !== 'mongodb');
  const findings = await Promise.all(databases.map(settingsOf));
  const has = (status: Finding['status']): boolean => findings.some((one) => one.status === status);
  return finding(
    findings.map(({ found }) => found).join('; ') || 'no SQL client is exported',
    has('fail') ? 'fail' : has('note') ? 'note' : 'ok',
    findings.flatMap(({ mend }) => mend ?? []).join('; '),
  );
}

async function settingsOf({ name, kind, client }: ExportedClient): Promise<Finding> {
  try {
    const db: SqlDatabase<Dialect> =
      kind === 'postgres' ? postgresDatabase(client as never) : databaseOf(client);
    const flaws = await clientFlaws(db);
    const notes = flaws.map(({ found, cure }) => [found, cure]);
    const shape = ['rowsAsArray', 'nestTables'].find((option) => mysqlOption(client, option));
    if (shape !== undefined) notes.push([`it has ${shape}`, `under an ORM, turn off ${shape}`]);
    if (notes.length === 0) return { status: 'ok', found: `${name} keeps names and values` };
    return finding(
      `${name}: ${notes.map(([found]) => found).join(', and ')}`,
      flaws.some((flaw) => flaw.kind !== 'bytes') ? 'fail' : 'note',
      `${name}: ${notes.map(([, cure]) => cure).join(', and ')}`,
    );
  } catch (error) {
    return finding(`${name}: ${describeError(error)}`, 'fail', `correct the settings of ${name}`);
  }
}

function mysqlOption(pool: unknown, option: string): boolean {
  return Boolean(read(read(pool, 'pool') ?? pool, `config.connectionConfig.${option}`));
}
