// @tier slow
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createCoordinator } from '@quorate/tcc-saga';
import { compiled } from '@quorate/testing';
import { expect, it } from 'vitest';
import type { SagaTask } from './saga-crash.fixture.js';
import { sagaServer, uniqueId } from './support.js';
import { travelTables, tripFunction } from './travel.fixture.js';

/** A trip passes 15 points if it completes, and 23 if it is compensated. With SEEDS, a process dies at each of them. */
const upTo = (count: number, full: boolean) =>
  Array.from({ length: count }, (_, at) => [at + 1, full] as const);
const everywhere = [...upTo(15, false), ...upTo(23, true)];
/** Before and after the commit of the local step, and before that of its compensation. */
const aroundCommits = [
  [9, false],
  [10, false],
  [19, true],
] as const;

it.each(['postgres', 'mysql'] as const)(
  'moves money once without a barrier, when its process is killed, on %s',
  async (kind) => {
    const program = await compiled(join(import.meta.dirname, 'saga-crash.fixture.ts'));
    const database = await sagaServer(kind);
    for (const statement of travelTables) await database.db.query(statement);
    const survivor = createCoordinator({ db: database.db, pollMs: 50 });
    const killed: { id: string; full: boolean }[] = [];
    for (const [dieAfter, full] of process.env['SEEDS'] === undefined ? aroundCommits : everywhere) {
      const id = uniqueId('trip');
      // With a shared definition, one process could finish the trip of another, which would then never die.
      survivor.register(tripFunction(database.db, id));
      const task: SagaTask = {
        url: database.url,
        definition: id,
        id,
        trip: { price: 7, full },
        dieAfter,
        asFunction: true,
      };
      expect(await once(fork(program, [JSON.stringify(task)], { execArgv: [] }), 'exit')).toEqual([
        null,
        'SIGKILL',
      ]);
      killed.push({ id, full });
    }
    await survivor.start();
    for (const { id, full } of killed) {
      expect((await survivor.wait(id)).status).toBe(full ? 'compensated' : 'completed');
      const { rows } = await database.db.query<{ branch: string; op: string }>(
        `select branch, op from travel_effect where gid = '${id}'`,
      );
      const undone = ['compensate money', 'compensate seat', 'run money', 'run seat'];
      expect(rows.map(({ branch, op }) => `${op} ${branch}`).sort()).toEqual(
        full ? undone : ['run money', 'run room', 'run seat'],
      );
    }
    const paid = 7 * killed.filter(({ full }) => !full).length;
    expect((await database.db.query('select balance, paid from travel_account')).rows).toEqual([
      { balance: 1_000_000 - paid, paid },
    ]);
    await survivor.close();
    await database.drop();
  },
);
