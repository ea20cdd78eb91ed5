import { memoryStore } from '@quorate/replication-adapters';
import { backup, restore } from '@quorate/replication-adapters/backup';
import { describe, expect, it } from 'vitest';
import { memoryStorage } from './simulation/history-backups.js';
import { virtualGroup } from './virtual-group.js';

const NAMED = { mode: 'primary' };
const atLeast = (token: string) => ({ level: { atLeast: token } });

describe('the tokens of a group with a primary', () => {
  it('are refused by another group, as token and as version, whatever its option', async () => {
    const [staging, production] = [
      await virtualGroup(NAMED),
      await virtualGroup({ mode: 'primary', originInTokens: false }),
    ];
    const { token, version } = await staging.write('a', 'x', 'staging');
    const own = await production.write('a', 'x', 'production');
    expect(own.token).toMatch(/^\d+\.\d+$/);
    const samePlace = version.replace(/^[^@]+/, own.version);
    expect(await production.read('b', 'x', atLeast(token))).toBe('TOKEN_LOST');
    await expect(
      production.settled(production.at('b').write('x', 1, { ifVersion: samePlace })),
    ).rejects.toMatchObject({ code: 'VERSION_CONFLICT' });
    expect(await production.read('b', 'x', atLeast(`${own.token}@`))).toBe('INVALID_TOKEN');
  });

  it('are valid in their group with and without the origin, also on a node with a new disk', async () => {
    const group = await virtualGroup(NAMED);
    const { token, version } = await group.write('a', 'x', 1);
    const [bare = ''] = token.split('@');
    expect(await group.settled(group.at('b').read('x', atLeast(bare)))).toEqual({ value: 1, version, token });
    group.isolate('c');
    await group.start('c', memoryStore());
    expect(await group.read('c', 'x', atLeast(token))).toBe('NOT_CAUGHT_UP');
    group.isolate('c', 'restore');
    expect(await group.read('c', 'x', { ...atLeast(token), timeoutMs: 30_000 })).toBe(1);
    await group.settled(group.at('c').write('x', 2, { ifVersion: version }));
  });

  it('name a place in a backup of their group, and outlive a restore that has their write', async () => {
    const [group, storage, restored] = [await virtualGroup(NAMED), memoryStorage(), memoryStore()];
    const kept = await group.write('a', 'x', 'kept');
    const lost = await group.write('a', 'x', 'lost');
    await group.write('a', 'y', 1);
    await backup(group.disk(await group.primary()), storage);
    await group.stop('a', 'b', 'c');
    await expect(
      restore(storage, memoryStore(), { to: kept.token.replace(/@.*/, '@another') }),
    ).rejects.toMatchObject({ code: 'BACKUP_MISSING' });
    await restore(storage, restored, { to: kept.token });
    for (const id of group.members) await group.start(id, id === 'b' ? restored : memoryStore());
    await group.write('a', 'y', 2);
    expect(await group.read('c', 'x', atLeast(kept.token))).toBe('kept');
    expect(await group.read('c', 'x', atLeast(lost.token))).toBe('TOKEN_LOST');
  });
});
