import { BranchRefused, type Coordinator, saga } from '@quorate/tcc-saga';
import { expect } from 'vitest';

/** Runs a declared saga whose parallel results exceed 16 MB, through a pause and its compensations. */
export async function expectLargeResultsToLast<Tx>(coordinator: Coordinator<Tx>): Promise<void> {
  const calls = { run: 0, compensate: 0 };
  const large = saga<null>('large', { deadlineMs: 600_000 })
    .parallel((branch) =>
      Array.from({ length: 19 }, (_, at) => {
        const result = String(at).padEnd(900_000, 'x');
        return branch.step(`page${String(at)}`, {
          run: () => (calls.run++, result),
          compensate: ({ output }) => (calls.compensate += Number(output === result)),
          timeoutMs: 600_000,
        });
      }),
    )
    .sleep('pause', 50)
    .step('refuse', { run: () => Promise.reject(new BranchRefused('no')), compensate: 'none' });
  const { id } = await coordinator.begin(coordinator.register(large), { input: null });
  expect([(await coordinator.wait(id)).status, calls]).toEqual(['compensated', { run: 19, compensate: 19 }]);
}
