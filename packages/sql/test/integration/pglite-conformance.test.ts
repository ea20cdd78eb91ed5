// @tier slow
import { PGlite } from '@electric-sql/pglite';
import { conformance } from '@quorate/sql/conformance';
import { pgliteDatabase } from '@quorate/sql/pglite';
import { PGlite as PGliteOldest } from 'pglite-oldest';
import { afterAll, describe, it } from 'vitest';

// A start takes many seconds of CPU, which must not count against the time limit of a check.
for (const [name, pglite] of [
  ['PGlite 0.4', await PGliteOldest.create()],
  ['PGlite', await PGlite.create()],
] as const) {
  afterAll(() => pglite.close());
  // There is one connection, so there is one database.
  const db = pgliteDatabase(pglite);
  conformance({ name, runner: { describe, it }, open: () => db });
}
