import type { ConsensusCore, MessageCodec } from '@quorate/replicated-log';
import { describeError, integerOption, optionNames } from '@quorate/runtime';
import { checks } from './conformance/checks.js';
import type { CoreSetup } from './conformance/cluster.js';

export type { CoreSetup } from './conformance/cluster.js';
export { CoreNet, type Sent } from './conformance/net.js';

/** The two functions that the kit needs of a test runner; those of `node:test`, Vitest, Jest and Mocha fit. */
export interface ConformanceRunner {
  describe(name: string, define: () => void): void;
  it(name: string, run: () => void): void;
}

/** Options of {@link conformance}. */
export interface ConformanceOptions<M> {
  /** The name of the group of tests. */
  readonly name: string;
  /** Makes a core that forwards proposals and reads. Without faults it must elect a leader within 200 ticks. */
  createCore(setup: CoreSetup): ConsensusCore<M>;
  readonly codec: MessageCodec<M>;
  readonly runner: ConformanceRunner;
  /**
   * The number of seeds for the checks under faults.
   * @defaultValue 20
   */
  readonly seeds?: number;
  /**
   * The first seed.
   * @defaultValue 1
   */
  readonly firstSeed?: number;
}

/**
 * Defines the tests that every core of a replicated log must pass, with the given runner. They are pure, count time in
 * ticks, and run the same way for the same seed. A core that fails one of them loses or duplicates writes, answers
 * stale reads, or stalls when it should make progress.
 */
export function conformance<M>(options: ConformanceOptions<M>): void {
  optionNames('conformance', options, {
    name: true,
    createCore: true,
    codec: true,
    runner: true,
    seeds: true,
    firstSeed: true,
  });
  const { name, codec, runner } = options;
  const seeds = integerOption('seeds', options.seeds ?? 20, { min: 1 });
  const firstSeed = integerOption('firstSeed', options.firstSeed ?? 1);
  const make = (setup: CoreSetup): ConsensusCore<M> => options.createCore(setup);
  runner.describe(name, () => {
    for (const check of checks) {
      const count = check.random === true ? seeds : 1;
      runner.it(check.name, () => {
        for (let seed = firstSeed; seed < firstSeed + count; seed++) {
          try {
            check.run(make, codec, seed);
          } catch (cause) {
            throw new Error(`with seed ${String(seed)}: ${describeError(cause)}`, {
              cause,
            });
          }
        }
      });
    }
  });
}
