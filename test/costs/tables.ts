// The counts of the benchmark of costs: `npm run bench -- costs`.
import { countedRedis, elementsVisited, service } from '@quorate/testing';
import { reportTable } from '@quorate/testing/bench';
import { type Growth, growthOf, openStage, SIZES } from './growth.js';
import { MEMORY_SUBJECTS } from './memory-subjects.js';
import { roundTripsOn } from './round-trips.js';
import { SQL_SUBJECTS } from './sql-subjects.js';
import { REDIS_SUBJECTS } from './store-subjects.js';

const COLUMNS = { postgres: 'PostgreSQL, rows', mysql: 'MariaDB, rows', sqlite: 'SQLite, pages' } as const;

const [postgres, mysql] = await Promise.all([roundTripsOn('postgres'), roundTripsOn('mysql')]);
reportTable(
  'Round trips',
  Object.fromEntries(
    Object.entries(postgres).map(([name, trips]) => [
      name,
      { PostgreSQL: trips, MariaDB: mysql[name] ?? '' },
    ]),
  ),
);

const rows: Record<string, Record<string, string>> = {};
function note(subject: string, column: string, growth: Growth): void {
  for (const [name, reads] of Object.entries(growth))
    (rows[`${subject}: ${name}`] ??= {})[column] = reads.join(' → ');
}
for (const dialect of ['postgres', 'mysql', 'sqlite'] as const) {
  await using stage = await openStage(dialect);
  for (const [name, open] of Object.entries(SQL_SUBJECTS[dialect]))
    note(name, COLUMNS[dialect], await growthOf(await open(stage), stage.readsOf, { withLinear: true }));
}
await using redis = countedRedis(await service('redis'));
for (const [name, open] of Object.entries(REDIS_SUBJECTS))
  note(
    name,
    'Redis, elements',
    await growthOf(open(redis.client, `costs-${process.pid}`), redis.readsOf, { withLinear: true }),
  );
for (const [name, open] of Object.entries(MEMORY_SUBJECTS))
  note(name, 'memory, elements', await growthOf(open(), elementsVisited, { withLinear: true }));
reportTable(`Reads with ${SIZES.join(' → ')} other items in each table`, rows);
