import { openConfig, openNaming } from '@quorate/config-and-naming';
import { memoryBackend } from '@quorate/config-and-naming/memory';
import { expect, it, vi } from 'vitest';

it('takes an instance for its zone or id, and refuses a misspelled option', async () => {
  const backend = memoryBackend();
  await using naming = await openNaming({ backend });
  const registration = await naming.register('shop', { id: 'near', address: 'near:1', zone: 'west' });
  await naming.register('shop', { id: 'far', address: 'far:1', zone: 'east' });
  await vi.waitUntil(() => naming.lookup('shop').length === 2);
  const near = naming.lookup('shop').find(({ id }) => id === 'near');
  expect(near).toBeDefined();
  expect(Array.from({ length: 4 }, () => naming.pick('shop', near))).toEqual(Array(4).fill(near));
  expect(() => naming.pick('shop', { zones: 'west' } as object)).toThrow('did you mean zone?');

  const open = (instance: object | undefined) =>
    openConfig({ backend, namespace: 'shop', schemas: {}, instance });
  for (const instance of [near, registration]) await (await open(instance)).close();
  await expect(open({ label: {} })).rejects.toThrow('did you mean labels?');
});
