import type { SqlDatabase, SqlTransaction } from '@quorate/sql';
import {
  barrier,
  type BarrierCall,
  BranchRefused,
  defineSaga,
  type FunctionSaga,
  saga,
  type SagaDefinition,
} from '@quorate/tcc-saga';

export interface Trip {
  readonly price: number;
  /** Whether the last step refuses. */
  readonly full: boolean;
}

export const travelTables = [
  'create table travel_account (balance integer not null, paid integer not null)',
  'insert into travel_account values (1000000, 0)',
  'create table travel_effect (gid varchar(255) not null, branch varchar(64) not null, op varchar(16) not null)',
];

/** A trip: a seat, the money, a room. Each step is a transaction of its own behind the barrier, and writes down its effect. */
export function tripSaga(db: SqlDatabase, name: string): SagaDefinition<Trip, object> {
  const act = (call: BarrierCall, statement?: string): Promise<unknown> =>
    db.transaction((tx) =>
      barrier(tx, call, async () => {
        if (statement !== undefined) await tx.query(statement);
        await tx.query(`insert into travel_effect values ('${call.gid}', '${call.branch}', '${call.op}')`);
      }),
    );
  const pay = (call: BarrierCall, sum: number): Promise<unknown> =>
    act(call, `update travel_account set balance = balance + ${String(sum)}, paid = paid - ${String(sum)}`);
  const retry = { minMs: 5, maxMs: 50, attempts: 1000 };
  return saga<Trip>(name)
    .step('seat', { run: (call) => act(call), compensate: (call) => act(call), retry })
    .step('money', {
      run: (call) => pay(call, -call.input.price),
      compensate: (call) => pay(call, call.input.price),
      retry,
    })
    .step('room', {
      run: async (call) => {
        if (call.input.full) throw new BranchRefused('no room');
        await act(call);
      },
      compensate: (call) => act(call),
      retry,
    });
}

/** The same as a function. The money is in the coordinator's database, and moves without a barrier. */
export function tripFunction(db: SqlDatabase, name: string): FunctionSaga<Trip> {
  const note = (tx: SqlTransaction, { gid, branch, op }: BarrierCall) =>
    tx.query(`insert into travel_effect values ('${gid}', '${branch}', '${op}')`);
  const act = (call: BarrierCall) =>
    db.transaction((tx) => barrier(tx, call, () => note(tx, call).then(() => undefined)));
  const pay = (sum: number) => async (tx: SqlTransaction, call: BarrierCall) => {
    await tx.query(
      `update travel_account set balance = balance + ${String(sum)}, paid = paid - ${String(sum)}`,
    );
    await note(tx, call);
  };
  const retry = { minMs: 5, maxMs: 50, attempts: 1000 };
  return defineSaga(name, async (s, { price, full }: Trip) => {
    await s.step('seat', { run: act, compensate: act, retry });
    await s.transaction('money', { run: pay(-price), compensate: pay(price), retry });
    await s.step('room', {
      run: (call) => (full ? Promise.reject(new BranchRefused('no room')) : act(call)),
      compensate: act,
      retry,
    });
  });
}
