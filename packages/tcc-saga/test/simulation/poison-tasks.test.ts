import { NonRetryableError, RetryAfterError, type Runtime } from '@quorate/runtime';
import { Simulation } from '@quorate/simulator';
import { createCoordinator, defineSaga, defineTask, memoryStore, saga } from '@quorate/tcc-saga';
import { describe, expect, it } from 'vitest';
import { hang } from './support.js';

type Work = () => unknown;

const KINDS = {
  'a task': (run: Work) => defineTask('import', run),
  'a task under a limit of 1': (run: Work) => defineTask('import', run, { limit: { total: 1 } }),
  'a task under a limit of 2': (run: Work) => defineTask('import', run, { limit: { total: 2 } }),
  'a function saga': (run: Work) => defineSaga('import', (s) => s.step('run', { run })),
  'a declared saga': (run: Work) => saga('import').step('run', { run, compensate: 'none' }),
};

/** The attempt before an operator's `retry`. */
const PASTS: Record<string, Work | undefined> = {
  'from its first attempt': undefined,
  'after a failure and a retry': () => Promise.reject(new NonRetryableError('no access')),
  'after a delay and a retry': () => Promise.reject(new RetryAfterError(3_600_000)),
  'after it was stuck and a retry': () => hang,
};

describe.each(Object.entries(KINDS))('%s that kills its process fails at the fifth death', (kind, define) => {
  // A saga that has ended cannot be retried.
  const pasts = Object.entries(PASTS).filter(([name]) => kind.includes('task') || !name.includes('failure'));
  it.each(pasts)('%s', async (_, past) => {
    const simulation = new Simulation({ seed: 1 });
    let runtime!: Runtime;
    simulation.node('database', (process) => void (runtime = process.runtime));
    const db = memoryStore({ runtime });
    let [first, deaths] = [past, 0];
    simulation.node('worker', (process) => {
      const definition = define(() => {
        if (first !== undefined) return first();
        deaths++;
        process.exit();
        simulation.after(1_000, () => simulation.nodes.get('worker')?.start());
        return hang();
      });
      const options = { db, runtime: process.runtime, leaseMs: 3_000, onError: () => undefined };
      void createCoordinator({ ...options, definitions: [definition] }).start();
    });
    const definition = define(hang);
    const client = createCoordinator({ db, runtime, definitions: [definition] });
    await client.begin(definition, { id: 'it', input: null });
    await simulation.runFor(2_000);
    first = undefined;
    if (past !== undefined) await client.retry('it');
    await simulation.runFor(50_000);
    const ended = await client.status('it');
    expect([ended?.status, ended?.steps['run']?.error, deaths]).toEqual([
      'compensated',
      'its process died',
      5,
    ]);
  });
});
