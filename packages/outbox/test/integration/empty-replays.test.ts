// @tier slow
import { once } from 'node:events';
import { type ReplayOptions, replayPublished } from '@quorate/outbox';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { useRelaysOn } from './relay-fixture.js';

describe.each(['postgres', 'mysql', 'sqlite'] as const)('a replay on %s', (dialect) => {
  const fixture = useRelaysOn(dialect);

  async function reasonOf(options: ReplayOptions): Promise<string> {
    const warned = once(process, 'warning');
    expect(await replayPublished(fixture.database.db, options)).toBe(0);
    const [{ code, message }] = await warned;
    expect(code).toBe('NOTHING_REPLAYED');
    return message;
  }

  it('says why it has found nothing, and is silent otherwise', async () => {
    const { db } = fixture.database;
    expect(await reasonOf({ topic: 'paid' })).toContain('keepPublishedMs');

    await fixture.publish({ topic: 'mail', payload: 1 }, { topic: 'paid@broker', payload: 2 });
    const publish = { mail: () => undefined, 'paid@broker': () => undefined };
    await fixture.relay({ keepPublishedMs: 3_600_000, publish }).drain();

    expect(await reasonOf({ topic: 'payd' })).toContain('no kept message has the topic "payd"');
    // With the suffix of a sent event, this name is longer than a topic may be.
    expect(await reasonOf({ topic: 't'.repeat(250) })).toContain('no kept message has the topic');
    expect(await reasonOf({ topic: 'mail', services: ['stock'] })).toContain(
      'went to a broker has the topic',
    );
    expect(await reasonOf({ topic: 'paid', until: new Date(0) })).toMatch(/filter.*"paid@broker".* at 2\d+-/);
    expect(await reasonOf({ key: 'ann@example.com' })).not.toContain('ann@');

    const warn = vi.spyOn(process, 'emitWarning');
    onTestFinished(() => warn.mockRestore());
    expect(await replayPublished(db, { topic: 'paid' })).toBe(1);
    expect(warn).not.toHaveBeenCalled();
  });
});
