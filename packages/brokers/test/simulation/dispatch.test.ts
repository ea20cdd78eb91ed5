// @tier slow
import { testSeeds } from '@quorate/simulator';
import { expect, it } from 'vitest';
import { LEASE_MS, simulatedGroup } from './dispatch-world.js';

const PARTITIONED = { partitioned: true };
const range = (count: number) => Array.from({ length: count }, (_, n) => n);
const { from, count } = testSeeds(6);

it.for(range(count).map((n) => from + n))(
  'runs each key in order and once at a time, while members crash, close and join, and texts get lost: seed %i',
  async (seed) => {
    const { runtime, state, join, publish, drain, disordered } = simulatedGroup(seed);
    const pick = (below: number) => Math.floor(runtime.random() * below);
    const members = await Promise.all(range(3).map((n) => join(`first${n}`, PARTITIONED)));
    for (const step of range(8)) {
      // Long texts go in parts, which must not split a character.
      for (const n of range(60)) publish(`k${pick(20)}`, n % 20 === 0 ? '🌍'.repeat(400) : '');
      state.loss = pick(3) === 0 ? 0.02 : 0;
      await runtime.advance(pick(2_500));
      const [leaving] = members.splice(pick(members.length), 1);
      if (pick(2) === 0) leaving?.crash();
      else void leaving?.close();
      members.push(await join(`later${step}`, PARTITIONED));
    }
    state.loss = 0;
    await drain();
    expect([disordered(), state.overlaps]).toEqual([[], 0]);
  },
);

it('divides the keys, and repeats nothing while members close and the group changes over and back', async () => {
  const { runtime, state, join, publish, drain, disordered } = simulatedGroup(1);
  for (const n of range(1_600)) publish(`k${n % 100}`);
  const members = [await join('plain')];
  for (const name of ['a', 'b', 'c']) members.push(await join(name, PARTITIONED));
  members.push(await join('plain again'));
  for (const member of members.slice(0, 4)) {
    await runtime.advance(2_500);
    void member.close();
  }
  await drain();
  expect([disordered(), state.overlaps, state.runs.length]).toEqual([[], 0, 1_600]);
  for (const { name } of members)
    expect(state.runs.filter(({ member }) => member === name).length).toBeGreaterThan(100);
});

it('gives a slow member fewer keys, so that the others do not wait for it', async () => {
  const { state, join, publish, drain, disordered } = simulatedGroup(1);
  const options = { ...PARTITIONED, maxInFlight: 128 };
  await Promise.all([join('slow', { ...options, concurrency: 1 }), join('fast', options)]);
  for (const n of range(1_500)) publish(`k${n % 500}`);
  await drain();
  expect([disordered(), state.overlaps]).toEqual([[], 0]);
  // It has a fifth of the handlers.
  expect(state.runs.filter(({ member }) => member === 'slow').length).toBeLessThan(400);
});

it('passes on large messages a megabyte at a time', async () => {
  const { state, join, publish, drain, disordered } = simulatedGroup(1, 2 ** 20);
  await Promise.all(['a', 'b'].map((name) => join(name, PARTITIONED)));
  for (const n of range(40)) publish(`k${n}`, 'x'.repeat(200_000));
  await drain();
  expect(disordered()).toEqual([]);
  expect(state.mostInTransit).toBeGreaterThan(1_000_000);
  expect(state.mostInTransit).toBeLessThan(1_300_000);
});

it.for([
  ['the dispatcher', 0],
  ['a worker', 1],
] as const)('goes on with the keys of %s that crashed within its lease', async ([, index]) => {
  const { runtime, state, join, publish, drain, disordered } = simulatedGroup(1);
  const members = [await join('a', PARTITIONED), await join('b', PARTITIONED), await join('c', PARTITIONED)];
  for (const n of range(600)) publish(`k${n % 30}`);
  await runtime.advance(2_000);
  const { key } = state.runs.findLast(({ member }) => member === members[index]?.name) ?? expect.fail();
  members[index]?.crash();
  const crashedAtMs = runtime.monotonic();
  await drain();
  const next = state.runs.find((run) => run.key === key && run.atMs > crashedAtMs);
  expect((next?.atMs ?? Infinity) - crashedAtMs).toBeLessThan(LEASE_MS);
  expect([disordered(), state.overlaps]).toEqual([[], 0]);
});

it.for([
  ['one member', 1, {}],
  ['a member with standbys', 3, {}],
  ['a partitioned group', 3, PARTITIONED],
] as const)('widens the window of %s past a failing key, and narrows it again', async ([, size, options]) => {
  const { runtime, state, join, publish, drain, disordered } = simulatedGroup(1);
  for (const n of range(size)) await join(`m${n}`, { ...options, maxInFlight: 8 });
  state.fails = (key) => key === 'bad';
  for (const n of range(110)) publish(n < 100 ? 'bad' : `good${n}`);
  await runtime.runUntil(() => state.runs.length === 10, 30_000);
  state.fails = () => false;
  await drain();
  publish('last');
  await runtime.advance(31_000);
  expect([disordered(), state.overlaps, state.runs.length]).toEqual([[], 0, 111]);
  expect([Math.max(...state.windows), state.windows.at(-1)]).toEqual([512, 8]);
});

it('keeps a window that would pass maxBlockedBytes narrow, and the delay of an attempt over a new window', async () => {
  const { runtime, state, join, publish } = simulatedGroup(1);
  const retry = { attempts: 2, minMs: 60_000, maxMs: 60_000, jitter: 'none' } as const;
  await join('m', { maxInFlight: 8, maxBlockedBytes: 100_000, retry });
  let attempts = 0;
  state.fails = () => ++attempts > 0;
  for (const n of range(500)) publish(n < 499 ? 'bad' : 'good');
  await runtime.advance(10_000);
  expect([state.windows, attempts]).toEqual([[8, 64, 44], 1]);
});
