// @tier slow
// SQLite answers without I/O, so a loop over its pages would keep the event loop to itself.
import { type Runtime, systemRuntime } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { migrate } from '@quorate/sql';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { createCoordinator, defineTask, taskClient, tccSagaSchema } from '@quorate/tcc-saga';
import Sqlite from 'better-sqlite3';
import { expect, it } from 'vitest';

const TASKS = 2_000;

it.each(['clear', 'delete', 'prune', 'erase'] as const)(
  '%s lets the event loop turn half way, and leaves no timer',
  async (call) => {
    const sqlite = new Sqlite(':memory:');
    const db = sqliteDatabase(sqlite);
    await migrate(db, tccSagaSchema);
    const changes = sqlite.prepare<[], number>('select total_changes()').pluck();
    const changedRows = (): number => changes.get() ?? 0;
    const timers = createVirtualRuntime();
    const runtime: Runtime = {
      now: () => systemRuntime.now(),
      // Writes take time, however fast the machine is.
      monotonic: () => changedRows() / 10,
      setTimer: (...timer) => timers.setTimer(...timer),
      random: () => systemRuntime.random(),
      randomBytes: (size) => systemRuntime.randomBytes(size),
    };
    const task = defineTask('mail', (to: number) => to);
    await using coordinator = createCoordinator({ db, runtime, definitions: [task] });
    const mails = taskClient(coordinator, task);
    const labels = { customer: '7' };
    await mails.beginMany(Array.from({ length: TASKS }, (_, input) => ({ input, labels })));
    if (call !== 'clear')
      sqlite.exec(
        `update saga_instance set status = 'completed', ended_ms = 1, state = json_set(state, '$.status', 'completed')`,
      );
    const work = {
      clear: () => mails.clear(),
      delete: () => mails.delete({ status: 'completed' }),
      prune: () => coordinator.prune({ olderThanMs: 0, batchSize: 200 }),
      erase: async () => (await coordinator.erase({ labels })).erased,
    }[call];

    const before = changedRows();
    const atTurns: number[] = [];
    let next = setImmediate(function note() {
      atTurns.push(changedRows());
      next = setImmediate(note);
    });
    expect(await work().finally(() => clearImmediate(next))).toBe(TASKS);
    expect(atTurns.filter((rows) => rows > before && rows < changedRows())).not.toEqual([]);
    await coordinator.close();
    expect(timers.pendingTimers).toBe(0);
  },
);
