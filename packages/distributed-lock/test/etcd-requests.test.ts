import { type Deferred, deferred } from '@quorate/runtime';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { expect, it } from 'vitest';
import { Requests } from '../src/etcd/requests.js';

/** One request, whose copies the test answers. */
function request(isFinal?: (answer: string) => boolean) {
  const runtime = createVirtualRuntime();
  const copies: Deferred<string>[] = [];
  const outcomes: unknown[] = [];
  const send = () => (copies[copies.length] = deferred<string>()).promise;
  new Requests(runtime, undefined).hedge(send, isFinal).then(
    (answer) => outcomes.push(answer),
    (error: unknown) => outcomes.push(error),
  );
  return { runtime, copies, outcomes };
}

it('a request that is answered in time is sent once', async () => {
  const { runtime, copies, outcomes } = request();
  copies[0]?.resolve('first');
  await runtime.advance(60_000);
  expect([copies.length, outcomes]).toEqual([1, ['first']]);
});

it('a slow request is sent four times at most, and fails only when every copy has', async () => {
  const { runtime, copies, outcomes } = request();
  await runtime.advance(60_000);
  expect(copies).toHaveLength(4);
  for (const copy of copies.slice(1)) copy.reject(new Error('early'));
  await runtime.advance(1);
  expect(outcomes).toEqual([]);
  copies[0]?.reject(new Error('last'));
  await runtime.advance(1);
  expect(outcomes).toEqual([new Error('last')]);
});

it('a copy that finds nothing to delete waits for the one that did', async () => {
  const { runtime, copies, outcomes } = request((answer) => answer === 'deleted');
  await runtime.advance(1_000);
  copies[1]?.resolve('nothing');
  await runtime.advance(60_000);
  copies[0]?.resolve('deleted');
  await runtime.advance(1);
  expect([copies.length, outcomes]).toEqual([2, ['deleted']]);
});
