// The rows of tasks, sagas and TCC transactions: coordinators on a store in memory, in virtual time.
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import {
  type AnyDefinition,
  createCoordinator,
  defineSaga,
  defineTask,
  defineTcc,
  memoryStore,
  saga,
} from '@quorate/tcc-saga';
import { blockingRuntime } from '../../packages/tcc-saga/test/simulation/blocking-runtime.js';
import type { Queue, Row } from './row.js';

type Work = (context: { readonly input: unknown; readonly signal: AbortSignal }) => Promise<void>;
type Define = (name: string, queue: Queue, run: Work) => AnyDefinition;

const limitsOf = ({ localConcurrency, sharedLimit }: Queue) => ({
  localConcurrency,
  ...(sharedLimit !== undefined && { limit: { total: sharedLimit } }),
});
const timeOf = ({ timeoutMs = 600_000 }: Queue) => ({ timeoutMs });

function rowOf(define: Define, exempt: Row['exempt'] = {}): Row {
  return {
    defaultSlots: 64,
    exempt,
    open() {
      const clock = createVirtualRuntime();
      const db = memoryStore({ runtime: clock });
      let definitions: AnyDefinition[] = [];
      return {
        pass: (ms) => clock.advance(ms),
        async add(queue, ids) {
          const client = createCoordinator({ db, runtime: clock, definitions });
          for (const definition of definitions.filter(({ name }) => name === queue))
            for (const input of ids) await client.begin(definition, { input });
        },
        start({ queues, work, ...total }) {
          const runtime = blockingRuntime(clock);
          definitions = Object.entries(queues).map(([name, queue]) =>
            define(name, queue, ({ input, signal }) => work(name, input as number, signal)),
          );
          const coordinator = createCoordinator({
            db,
            runtime,
            definitions,
            onError: () => undefined,
            ...total,
          });
          void coordinator.start();
          return {
            health: () => coordinator.health(),
            close: (options) => coordinator.close(options),
            setLocalConcurrency: (name, size) => coordinator.setLocalConcurrency(name, size),
            block: () => runtime.block(17_000),
          };
        },
      };
    },
  };
}

const NO_LIMIT = { 'shared limit': 'only function sagas and tasks have the option `limit`' };

export const SAGA_ROWS: Record<string, Row> = {
  tasks: rowOf((name, queue, run) =>
    defineTask(name, (input, { signal }) => run({ input, signal }), { ...limitsOf(queue), ...timeOf(queue) }),
  ),
  'function sagas': rowOf((name, queue, run) =>
    defineSaga(name, (s) => s.step('work', { run, ...timeOf(queue) }), limitsOf(queue)),
  ),
  'declared sagas': rowOf(
    (name, queue, run) =>
      saga(name, limitsOf(queue)).step('work', { run, compensate: 'none', ...timeOf(queue) }),
    NO_LIMIT,
  ),
  'TCC transactions': rowOf(
    (name, queue, run) =>
      defineTcc({
        name,
        deadlineMs: 600_000,
        ...limitsOf(queue),
        ...timeOf(queue),
        branches: { work: { try: run, confirm: () => undefined, cancel: () => undefined } },
      }),
    NO_LIMIT,
  ),
};
