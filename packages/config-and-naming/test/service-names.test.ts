import { openNaming } from '@quorate/config-and-naming';
import { memoryBackend } from '@quorate/config-and-naming/memory';
import { expect, it } from 'vitest';

it.each([
  ['orderService', 1],
  ['order service', 1],
  ['orders:80', 1],
  ['bücher', 1],
  ['order-service', 0],
  ['order_service.v2', 0],
])('two registrations of %s give %d warnings', async (name, count) => {
  const errors: string[] = [];
  await using naming = await openNaming({
    backend: memoryBackend(),
    onError: ({ message }) => errors.push(message),
  });
  for (const address of ['one', 'two']) await naming.register(name, { address });
  expect(errors).toEqual(
    Array(count).fill(expect.stringContaining(`${name} is registered, but serviceFetch`)),
  );
  await expect.poll(() => naming.lookup(name)).toHaveLength(2);
});
