/** `quorate()` as the README calls it, with a daily job, and without any option that tunes it. */
import { strict as assert } from 'node:assert';
import { defineSaga, quorate } from 'quorate';
import { type Contender, countRows, type Placed, type Site, STEPS } from './contract.js';

export async function startQuorate({ pool, handle, runStep, fail }: Site): Promise<Contender> {
  const checkout = defineSaga('checkout', async (s, id: string) => {
    let total = 0;
    for (const step of STEPS)
      total += await s.step(`step-${step}`, { run: () => runStep(id, step), compensate: () => fail(id) });
    return total;
  });
  const q = await quorate<{ placed: Placed }>({
    db: pool,
    schema: 'quorate',
    onError: fail,
    ...(handle && {
      events: { placed: ({ payload }) => handle(payload) },
      sagas: [checkout],
      jobs: { report: { everyMs: 86_400_000, run: () => undefined } },
    }),
  });
  let lastFence = 0;
  return {
    events: {
      transaction: (work) =>
        q.db.transaction((tx) =>
          work({
            query: (text, values) => tx.query(text, values),
            publish: (events) =>
              q.outbox.publish(
                tx,
                events.map((payload) => ({ topic: 'placed', payload })),
              ),
          }),
        ),
      unfinished: async () => (await q.outbox.status(q.db)).pending,
    },
    sagas: {
      async run(id) {
        await q.coordinator.begin(checkout, { id, input: id });
        const outcome = await q.coordinator.wait<typeof checkout>(id);
        return outcome.status === 'completed' ? outcome.result : outcome;
      },
      completed: () => countRows(pool, `quorate.saga_instance where status = 'completed'`),
    },
    lock: () =>
      q.locks.using('customer/ada', (_signal, { fence }) => {
        assert(fence > lastFence, 'the fence did not rise');
        lastFence = fence;
      }),
  };
}
