import { describeError } from '@quorate/runtime';
import { expect, it } from 'vitest';
import { Losses } from '../src/kafka/losses.js';

const at = (offset: bigint, partitions = [0, 1]) =>
  partitions.map((partition) => ({ topic: 't', partition, offset }));

async function afterMissedOffset() {
  const errors: string[] = [];
  const losses = new Losses({ group: 'g', failed: (error) => errors.push(describeError(error)) });
  losses.noteCommitted(at(3n));
  expect([await losses.keepsOffsets(Promise.resolve(at(-1n)), true), errors]).toEqual([false, []]);
  return { losses, errors };
}

it.each([
  ['reports a replaced topic', -1n, [expect.stringContaining('MESSAGES_LOST')]],
  ['reports nothing for an offset that is back', 3n, []],
])('%s when a commit overtakes the check after the join', async (_, beforeCommit, expected) => {
  const { losses, errors } = await afterMissedOffset();
  expect(await losses.keepsOffsets(Promise.resolve(at(beforeCommit)), true)).toBe(true);
  losses.noteCommitted(at(7n));
  losses.confirmMissed(at(7n));
  expect(errors).toEqual(expected);
});

it('keeps a missed offset until an answer has its partition, and reports it once', async () => {
  const { losses, errors } = await afterMissedOffset();
  for (const answer of [[], at(-1n, [0]), at(-1n)]) losses.confirmMissed(answer);
  expect(errors).toEqual([expect.stringContaining('MESSAGES_LOST')]);
});

it('trusts no answer before the member has joined again', async () => {
  const { losses, errors } = await afterMissedOffset();
  await losses.keepsOffsets(Promise.resolve(at(-1n)), false);
  losses.confirmMissed(at(3n));
  expect(errors).toEqual([]);
});
