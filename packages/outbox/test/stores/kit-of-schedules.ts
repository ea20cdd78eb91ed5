// The rules of the store of schedules.
import { createSchedules, tickOf } from '@quorate/outbox';
import { deferred, sleep, systemRuntime } from '@quorate/runtime';
import { expect, it, vi } from 'vitest';
import { numbers, PATIENT, type Stage } from './stage.js';

const event = { topic: 't', key: 'k', payload: { $set: 'Zoë 🧾 ?\u0000' }, headers: { tenant: '7' } };
const rare = { cron: '0 3 29 2 *', timeZone: 'Europe/Berlin', event };

export function scheduleKit(open: () => Promise<Stage>): void {
  it('changes with the transaction of its caller, and lists by the bytes of ids', async () => {
    const { db } = await open();
    await using schedules = createSchedules({ db, timeoutMs: 50_000 });
    const all = ['$a', 'A', 'a', 'a ', 'a%', 'a/🧾', 'b'];
    for (const id of all) await schedules.set(id, rare);
    const undone = db.transaction(async (tx) => {
      await schedules.set('new', rare, { tx });
      await schedules.pause('a', { tx });
      await schedules.remove('b', { tx });
      throw new Error((await schedules.list({ tx, after: 'a%' })).map(({ id }) => id).join());
    });
    await expect(undone).rejects.toThrow('a/🧾,new');
    const ids = async (filter = {}) => (await schedules.list(filter)).map(({ id }) => id);
    expect(await ids()).toEqual(all);
    expect(await ids({ prefix: 'a', after: 'a ' })).toEqual(['a%', 'a/🧾']);
    expect(await ids({ prefix: 'a', limit: 2 })).toEqual(['a', 'a ']);
    expect(await schedules.get('a')).toMatchObject({ ...rare, paused: false, problem: null });
    await Promise.all(numbers(4).map(() => schedules.set('c', rare)));
    expect([await schedules.remove('c'), await schedules.remove('c')]).toEqual([true, false]);
    await expect(schedules.pause('c')).rejects.toMatchObject({ code: 'UNKNOWN_SCHEDULE' });
  });

  it('starts each tick once among three processes, and passes a schedule that a transaction holds', async () => {
    const stage = await open();
    const { db } = stage;
    const make = () => createSchedules({ db, timeoutMs: 50_000 });
    const schedules = make();
    // An interval that ends within two seconds, and next in decades.
    const once = () => ({
      everyMs: 1_000 * Math.ceil(systemRuntime.now() / 1_000 + 1),
      event: { topic: 't', payload: null },
    });
    await db.transaction(async (tx) => {
      for (const id of ['held', ...numbers(70).map((n) => `other ${n}`)])
        await schedules.set(id, once(), { tx });
    });
    const waiting = async () =>
      (await schedules.list({ prefix: 'other' })).filter(({ nextTickAt, everyMs }) => nextTickAt === everyMs);
    const owed = (await waiting()).map(({ id, everyMs }) => JSON.stringify({ schedule: id, at: everyMs }));
    expect(owed.length).toBeGreaterThan(0);
    await sleep(systemRuntime, 2_000);
    const [holds, ends] = [deferred(), deferred()];
    const holder = db.transaction(async (tx) => {
      await schedules.remove('held', { tx });
      holds.resolve();
      // SQLite has one writer at a time.
      if (Reflect.get(db, 'dialect') !== 'sqlite') await ends.promise;
    });
    await holds.promise;
    try {
      await vi.waitUntil(
        async () => {
          await Promise.all(numbers(3).map(() => make().drain()));
          return (await waiting()).length === 0;
        },
        { ...PATIENT, interval: 300 },
      );
    } finally {
      ends.resolve();
      await holder;
    }
    const arrived: string[] = [];
    await stage.relay({ t: ({ id }) => void arrived.push(JSON.stringify(tickOf(id))) }).drain();
    expect(arrived.sort()).toEqual(owed.sort());
  });
}
