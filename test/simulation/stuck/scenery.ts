// The pieces that the rows share: a database, the user's code on good and bad days, and the usual expectations.
import { sleep } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import Database from 'better-sqlite3';
import type { Patient, Stage, StuckRow } from '../../silence/stuck-days.js';

/** A database on the virtual clock. `refuse` makes it refuse one kind of write, and returns the methods for a patient. */
export async function database({ runtime, defer }: Stage, schemas: readonly Parameters<typeof migrate>[1][]) {
  const sqlite = new Database(':memory:');
  defer(() => sqlite.close());
  sqlite.function('unixepoch', { varargs: true }, () => (runtime.now() + 0.1) / 1_000);
  const db = sqliteDatabase(sqlite, { runtime });
  for (const schema of schemas) await migrate(db, schema);
  const refuse = (write: string | undefined): Pick<Patient, 'spoil' | 'cure'> => {
    if (write === undefined) return {};
    const trigger = `create trigger refusal before ${write} begin select raise(abort, 'disk is full'); end`;
    return { spoil: () => db.query(trigger), cure: () => db.query('drop trigger refusal') };
  };
  return { db, sqlite, refuse };
}

/** Takes three seconds on a good day. */
export type Work = (stage: Stage) => Promise<unknown>;
export const fine: Work = ({ runtime }) => sleep(runtime, 3_000);
export const hangs: Work = (stage) => fine(stage).then(stage.hang);
export const fails: Work = async (stage) => {
  if (stage.isBad()) throw new Error('401 from the payment service');
  await fine(stage);
};

type Expected = Omit<StuckRow, 'part' | 'day' | 'start'>;
export const FAILURE: Expected = { withinMs: 1_000, cause: /401 from/, becomes: 'degraded', told: 'each' };
export const REFUSAL: Expected = {
  withinMs: 7_000,
  cause: /disk is full/,
  becomes: 'degraded',
  told: 'each',
};
export const timeLimit = (ms: number): Expected => ({
  ...FAILURE,
  withinMs: ms + 1_000,
  cause: /DEADLINE_EXCEEDED/,
});
export const overdue = (cause: RegExp): Expected => ({
  withinMs: 63_000,
  cause,
  becomes: 'degraded',
  told: 'once',
});

export const row = (part: string, day: string, expected: Expected, start: StuckRow['start']): StuckRow => ({
  ...expected,
  part,
  day,
  start,
});
