import { availableParallelism } from 'node:os';
import { defaultServerConditions } from 'vite';
import { defineConfig } from 'vitest/config';
import { prebuilt } from './test/prebuilt.js';
import { InTurns } from './test/sequencer.js';
import { BREAK_ALL, filesOf, SIMULATION_ENV } from './test/test-files.js';

// Sources are read through a private export condition: a test needs no build. Node does not know the condition `module`, behind
// which packages such as @opentelemetry/api keep code that only bundlers can load.
const conditions = ['@quorate/source', ...defaultServerConditions.filter((one) => one !== 'module')];

/** Only what hangs is to be ended: on a busy machine everything takes many times as long. */
const limits = { testTimeout: 300_000, hookTimeout: 300_000, expect: { poll: { timeout: 60_000 } } };

/** Tests whose server is missing are skipped and listed. In CI they fail. */
const withoutServers = process.env['CI'] ? {} : { runner: 'packages/testing/src/skipping-runner.ts' };

/** Optimising PGlite's WebAssembly takes longer than the tests spend in it. Threads get this flag from package.json. */
const NO_WASM_OPTIMISER = '--liftoff-only';

/** A tier has hundreds of files, so it shows only its progress, its failures and a summary. */
const isWholeTier = ['quick', 'slow'].includes(process.env['TEST_TIER'] ?? '');
const quiet = process.env['TEST_TIER'] === 'quick' ? ['test/quiet-warnings.ts'] : [];

/**
 * - `unit` needs nothing but Node; one process, no isolation, so that it is quick
 * - `simulation` runs in virtual time, over many seeds
 * - `integration` talks to real servers, real processes and real sockets
 * - `silence` does too, with deadlines of a second or two; it runs last and alone, so that no other test starves it
 */
export default defineConfig({
  // The projects inherit these.
  plugins: [prebuilt()],
  resolve: { conditions },
  ssr: { resolve: { conditions } },
  // Vitest loads the global set-up in an environment of its own.
  environments: { __vitest__: { resolve: { conditions } } },
  test: {
    // A test file from this cache resolves no imports, so `prebuilt` would leave changed sources uncompiled.
    fsModuleCache: false,
    experimental: { vcsProvider: './scripts/changed-files.mjs' },
    // Half of all files wait for servers and processes most of the time, and the others use the cores meanwhile.
    maxWorkers: 2 * availableParallelism(),
    sequence: { sequencer: InTurns },
    forceRerunTriggers: BREAK_ALL.map((name) => `**/${name}`),
    reporters: [
      isWholeTier ? 'minimal' : 'default',
      ['./scripts/vitest-summary.mjs', { progress: isWholeTier }],
    ],
    projects: [
      {
        test: {
          name: 'unit',
          setupFiles: ['test/before-each-file.ts', 'test/property-seed.ts', ...quiet],
          include: filesOf('unit'),
          pool: 'threads',
          isolate: false,
          ...limits,
        },
      },
      {
        test: {
          name: 'simulation',
          include: filesOf('simulation'),
          setupFiles: ['test/before-each-file.ts', ...quiet],
          env: SIMULATION_ENV,
          pool: 'threads',
          isolate: false,
          ...limits,
          // With `SEEDS=10x` it is ten times as long.
          testTimeout: 3_600_000,
        },
      },
      {
        test: {
          name: 'integration',
          include: filesOf('integration'),
          globalSetup: ['packages/testing/src/global-setup.ts'],
          setupFiles: [
            'test/before-each-file.ts',
            'packages/testing/src/end-with-run.ts',
            'test/property-seed.ts',
            ...quiet,
          ],
          pool: 'forks',
          execArgv: [NO_WASM_OPTIMISER],
          ...withoutServers,
          ...limits,
        },
      },
      {
        test: {
          name: 'silence',
          include: filesOf('silence'),
          setupFiles: ['test/before-each-file.ts', 'packages/testing/src/end-with-run.ts'],
          pool: 'forks',
          sequence: { groupOrder: 1 },
          ...withoutServers,
          ...limits,
        },
      },
    ],
    coverage: { provider: 'v8', include: ['packages/*/src/**'], reporter: ['text-summary', 'json-summary'] },
  },
});
