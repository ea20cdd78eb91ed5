import { defineConfig } from 'vitest/config';

export default defineConfig({
  test: {
    include: ['at-*.fixture.ts'],
    runner: '../../../src/skipping-runner.ts',
    reporters: ['../../../../../scripts/vitest-summary.mjs'],
    pool: 'threads',
    maxWorkers: 1,
    isolate: false,
    testTimeout: 300_000,
    hookTimeout: 300_000,
  },
});
