// Faults that `npm run test:planted-faults -- tcc` puts into a copy of the sources. The generator of spellings has to find each.
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type * as trial from '../fuzz/spelling-trial.js';

export const faults = [
  {
    what: 'a saga completes although a helper has booked something and still waits',
    file: 'function/half-done.ts',
    find: '[...waits, ...failures]',
    replace: 'failures',
    found: /ends as \{"status":"completed".* not as \{"status":"BRANCH_NOT_FINISHED"/,
  },
  {
    what: 'a write does not return new mail, so a step runs after a cancellation',
    file: 'stores/memory-store.ts',
    find: 'return { mail: news ? row.mail : undefined };',
    replace: 'return { mail: undefined };',
    found: /"mark checked".* not as \{"status":"compensated"/,
  },
];

export async function run(_core: unknown, seed: number, _fault: unknown, folder: string): Promise<void> {
  const { href } = pathToFileURL(join(folder, 'test/fuzz/spelling-trial.ts'));
  const failure = await ((await import(href)) as typeof trial).misspellingOf(seed);
  if (failure !== undefined) throw new Error(failure);
}
