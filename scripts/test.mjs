// Runs one tier of the tests: `quick` for `npm test`, `slow` for `npm run test:slow`. The first line of a file names its tier.
// `npm test` with arguments, such as a folder or `--changed`, chooses among all tests, with all their seeds.
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';

const [tier, ...rest] = process.argv.splice(2);
if (tier === 'slow' || rest.length === 0) process.env.TEST_TIER = tier;
// With more room for short-lived objects, simulations need a quarter less CPU. package.json gives it to this process and its threads.
process.env.NODE_OPTIONS = `--max-semi-space-size=64 ${process.env.NODE_OPTIONS ?? ''}`.trim();
process.argv.push('run', ...rest);
await import(pathToFileURL(join(import.meta.dirname, '../node_modules/vitest/vitest.mjs')).href);
