import { createHash } from 'node:crypto';
import { expect, it } from 'vitest';
import { sha256 } from '../src/core/sha256.js';

it("names quorums as Node's SHA-256 does, at every length around the ends of blocks", () => {
  for (let length = 0; length < 200; length++)
    for (const text of ['x'.repeat(length), 'ä二😀'.repeat(length)])
      expect(sha256(text)).toBe(createHash('sha256').update(text).digest('hex'));
});
