// @tier slow
import { deferred, sleep, systemRuntime } from '@quorate/runtime';
import { defineSaga, defineTask, NonRetryableError, type Quorate, quorate } from 'quorate';
import { discardDead, findMessages, type OutgoingMessage, redrive } from 'quorate/outbox';
import { describe, expect, it } from 'vitest';
import { KINDS, openDatabase } from '../fuzz/databases.js';
import { erasureTrial } from '../fuzz/erasure-trial.js';

const SLOW = { timeout: 30_000, interval: 50 };
const publish = (q: Quorate, ...messages: OutgoingMessage[]) =>
  q.db.transaction((tx) => q.outbox.publish(tx, messages));

describe.each(KINDS)('on %s', { timeout: 120_000 }, (kind) => {
  it('removes what has not started, also from behind a handler that began before the first removal', async () => {
    await using database = await openDatabase(kind);
    const [started, release] = [[] as string[], deferred()];
    const handle = async ({ id }: { id: string }) => {
      started.push(id);
      await release.promise;
    };
    await using web = await quorate({ ...database.options, start: false });
    const ids = ['a', 'b', 'c', 'd', 'e'];
    await publish(web, ...ids.map((id) => ({ id, topic: 'mail', key: 'k', payload: id })));
    await publish(web, { id: 'later', topic: 'mail', payload: 0, delayMs: 3_600_000, dedupeKey: 'digest' });
    await using worker = await quorate({
      ...database.options,
      events: { mail: handle },
      relay: { leaseMs: 3_000 },
    });
    await expect.poll(() => started, SLOW).toEqual(['a']);

    const first = (q: Quorate) => q.db.transaction((tx) => q.topics.remove('mail', 'b', { tx }));
    if (kind === 'sqlite') await expect(first(web)).rejects.toMatchObject({ code: 'REMOVAL_UNCONFIRMED' });
    expect(await first(kind === 'sqlite' ? worker : web)).toBe('removed');
    expect(await web.topics.remove('mail', 'a')).toBe('running');
    expect(await web.topics.remove('mail', 'b')).toBe('missing');
    expect(await web.topics.remove('other', 'c')).toBe('missing');
    expect(await web.topics.remove('mail', 'later')).toBe('removed');
    expect(await web.topics.paused()).toEqual([]);

    // The relay has read all five, and comes to c while its removal is still open.
    const undone = web.db.transaction(async (tx) => {
      expect(await web.topics.remove('mail', 'd', { tx })).toBe('removed');
      expect(await web.topics.clear('mail', { tx })).toBe(2);
      release.resolve();
      await sleep(systemRuntime, 300);
      expect(started).toEqual(['a']);
      throw new Error('undo');
    });
    await expect(undone).rejects.toThrow('undo');
    await expect.poll(() => started, SLOW).toEqual(['a', 'c', 'd', 'e']);
    expect((await database.tablesWith('later')).filter((name) => name.includes('outbox'))).toEqual([]);
  });

  it('erases ended and dead work, reports living work, and still drops duplicates', async () => {
    await using database = await openDatabase(kind);
    const [her, him] = ['ann@example.com', 'bob@example.com'];
    const bounce = defineTask('bounce', (email: string) =>
      Promise.reject(new NonRetryableError(`550 ${email}`)),
    );
    const drip = defineSaga('drip', async (s, email: string) => {
      await s.step('long', { run: () => email.repeat(200) });
      await s.child('copy', copy, { input: email });
      await s.waitFor('stop');
      return email;
    });
    const copy = defineTask('copy', (email: string) => email);
    const failed: unknown[] = [];
    let sent = 0;
    await using q: Quorate = await quorate({
      ...database.options,
      schedules: true,
      sagas: [bounce, drip, copy],
      relay: { keepPublishedMs: 3_600_000 },
      onError: () => undefined,
      events: {
        sent: (message) => q.inbox('mailer').transaction(q.db, message, () => [message.payload, ++sent]),
        dead: {
          handle: ({ payload }) => Promise.reject(new NonRetryableError(`550 ${String(payload)}`)),
          onFailed: ({ payload }, error) => failed.push([payload, error instanceof NonRetryableError]),
        },
      },
    });
    for (const [key, payload] of [
      ['ann', her],
      ['bob', him],
    ] as const) {
      await publish(q, { id: `${key}-1`, topic: 'sent', key, payload, onceForMs: 3_600_000 });
      await publish(q, ...[2, 3].map((n) => ({ id: `${key}-${n}`, topic: 'dead', key, payload })));
      await q.coordinator.begin(bounce, { input: payload, dedupeKey: key });
      await q.coordinator.begin(drip, { id: `drip-${key}`, input: payload, labels: { user: key } });
      await q.schedules.set(`digest-${key}`, { cron: '0 8 1 1 *', event: { topic: 'sent', key, payload } });
    }
    await expect.poll(() => findMessages(q.db, { state: 'dead' }), SLOW).toHaveLength(2);
    await expect.poll(() => findMessages(q.db, { topic: 'sent' }), SLOW).toHaveLength(0);
    await expect
      .poll(() => q.coordinator.list({ statuses: ['completed', 'compensated'] }), SLOW)
      .toHaveLength(4);
    expect(failed.sort()).toEqual([
      [her, true],
      [him, true],
    ]);

    const choice = { key: 'ann', labels: { user: 'ann' } };
    expect(await q.erase(choice)).toMatchObject({
      erased: { events: 2, sagas: 1 },
      living: {
        events: [{ id: 'ann-3', topic: 'dead', state: 'blocked' }],
        sagas: [
          { id: 'drip-ann', status: 'running' },
          { definition: 'copy', status: 'completed' },
        ],
        schedules: ['digest-ann'],
      },
    });
    expect(await redrive(q.db, ['ann-2'])).toBe(0);
    expect(await q.topics.remove('dead', 'ann-3')).toBe('removed');
    await q.schedules.remove('digest-ann');
    await q.coordinator.signal('drip-ann', 'stop', her);
    expect(await q.coordinator.wait('drip-ann')).toMatchObject({ result: her });
    const his = await database.tablesWith(him);
    expect(await q.erase(choice)).toEqual({
      erased: { events: 0, sagas: 2 },
      living: { events: [], sagas: [], schedules: [] },
    });
    expect(await database.tablesWith(her)).toEqual([]);
    expect(await database.tablesWith(him)).toEqual(his);
    expect(await discardDead(q.db, ['ann-2'])).toBe(0);

    expect(await q.coordinator.status('drip-ann')).toMatchObject({
      erased: true,
      input: null,
      steps: { long: { state: 'done' } },
    });
    expect(await q.coordinator.wait('drip-ann')).toMatchObject({ status: 'completed', erased: true });
    await expect(q.coordinator.rerun('drip-ann', 'long')).rejects.toMatchObject({ code: 'SAGA_ERASED' });
    const { id, created } = await q.coordinator.begin(bounce, { input: her, dedupeKey: 'ann' });
    expect([created, await q.task(bounce).retry(id)]).toEqual([false, 'erased']);
    await expect(q.task(bounce).result(id)).rejects.toMatchObject({ code: 'SAGA_ERASED' });
    await publish(q, { id: 'ann-1', topic: 'sent', key: 'ann', payload: her, onceForMs: 3_600_000 });
    expect(await q.inbox('mailer').transaction(q.db, 'ann-1', () => 1)).toEqual({
      outcome: 'duplicate',
      result: undefined,
    });
    expect([sent, await database.tablesWith(her)]).toEqual([2, []]);
    await expect(q.erase({ labels: {} })).rejects.toMatchObject({ code: 'INVALID_OPTION' });
  });

  it('agrees with the ledger under random removals and erasures', async () => {
    const counts = await erasureTrial(kind, KINDS.indexOf(kind), 60);
    expect(counts['removed']).toBeGreaterThan(0);
  });
});
