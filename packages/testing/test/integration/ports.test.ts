// @tier slow
import { claimPorts, freePorts } from '@quorate/testing';
import { expect, it } from 'vitest';

it('ports that were claimed are nobody else’s, though nobody listens on them', async () => {
  const claims = await Promise.all([1, 2, 3].map(() => claimPorts(7_000, [1, 2, 101])));
  expect(new Set(claims.flat()).size).toBe(9);
  for (const [first = 0, second, far] of claims) expect([second, far]).toEqual([first + 1, first + 100]);
});

it('a free port is given out once, though nobody listens on it', async () => {
  const ports = new Set<number | undefined>();
  // Chance alone would repeat about eight of them.
  for (let count = 0; count < 600; count++) ports.add((await freePorts(1))[0]);
  expect(ports.size).toBe(600);
});
