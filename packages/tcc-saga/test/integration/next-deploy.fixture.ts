import { pgDatabase } from '@quorate/sql/pg';
import { defineSaga, type FunctionSaga, saga, type SagaDefinition, twoPhaseMessage } from '@quorate/tcc-saga';
import { Pool } from 'pg';

export function orderSaga(
  insuredFrom: number,
  desk: { readonly open: boolean },
): SagaDefinition<{ price: number }, object> {
  return saga<{ price: number }>('order')
    .step('pay', {
      run: () => 'paid',
      compensate() {
        if (!desk.open) throw new Error('the refund desk is closed');
      },
      retry: { compensationAttempts: 1 },
    })
    .step('insure', {
      when: ({ input }) => input.price >= insuredFrom,
      run: () => 'insured',
      compensate: 'none',
    })
    .waitFor('approval');
}

/** The code that is about to be deployed: it insures cheaper orders, under the same version. */
export const order = orderSaga(50, { open: true });

export function tourSaga(insuredFrom: number): FunctionSaga<number> {
  return defineSaga('tour', async (s, price: number) => {
    const paid = await s.step(`pay ${s.uuid()}`, { run: () => new Date(price) });
    if (paid.getTime() >= insuredFrom) await s.step('insure', { run: () => 'insured' });
    await s.waitFor('approval');
  });
}

export const tour = tourSaga(50);

/** `check` never reaches the sender's database. */
export const joined = twoPhaseMessage('joined', {
  db: pgDatabase(new Pool()),
  deliver: { bonus: () => undefined },
});
