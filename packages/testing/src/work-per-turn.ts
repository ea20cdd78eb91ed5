/** Measures pauses of the event loop in steps of work, which do not depend on the speed or the load of the machine. */

/** The clock advances by a millisecond for this many steps, so code that works in time slices sees a slow machine. */
const STEPS_PER_MS = 200;

let allSteps = 0;
let isClockReplaced = false;

/**
 * Runs `work`, and returns the most steps that the process took in one turn of the event loop. A step is a call of `get`, `set` or
 * `add` on a Map or Set, a call of `push` on an array, or an element of an array that is sorted, filtered or mapped.
 */
export async function mostStepsPerTurn(work: () => Promise<unknown>): Promise<number> {
  replaceClock();
  const restore = [
    ...['get', 'set'].map((name) => count(Map.prototype, name, () => 1)),
    count(Set.prototype, 'add', () => 1),
    count(Array.prototype, 'push', () => 1),
    ...['sort', 'toSorted', 'filter', 'map', 'flatMap'].map((name) =>
      count(Array.prototype, name, (array) => (array as unknown[]).length),
    ),
  ];
  let [most, atTurn] = [0, allSteps];
  const turn = (): void => {
    [most, atTurn] = [Math.max(most, allSteps - atTurn), allSteps];
  };
  let next = setImmediate(function again() {
    turn();
    next = setImmediate(again);
  });
  try {
    await work();
  } finally {
    clearImmediate(next);
    for (const one of restore) one();
  }
  turn();
  return most;
}

/** For the rest of the process, because a monotonic clock must not go back. */
function replaceClock(): void {
  if (isClockReplaced) return;
  isClockReplaced = true;
  /* eslint-disable no-restricted-properties -- replaces the clock that `systemRuntime` reads */
  const now = performance.now.bind(performance);
  performance.now = () => now() + allSteps / STEPS_PER_MS;
  /* eslint-enable no-restricted-properties */
}

function count(owner: object, name: string, stepsOf: (target: unknown) => number): () => void {
  const original = Reflect.get(owner, name) as (...args: unknown[]) => unknown;
  Reflect.set(owner, name, function (this: unknown, ...args: unknown[]) {
    allSteps += stepsOf(this);
    return Reflect.apply(original, this, args);
  });
  return () => Reflect.set(owner, name, original);
}
