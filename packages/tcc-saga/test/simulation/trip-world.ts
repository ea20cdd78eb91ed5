// A trip that uses everything that a function saga has, over fakes behind barriers.
import { defineSaga, type SagaContext } from '@quorate/tcc-saga';
import type { SagaWorld, WorldTools } from '@quorate/tcc-saga/simulate';

export type Flaw = 'compensation that is not idempotent' | 'missing compensation' | 'counter outside of s';

export function tripWorld(tools: WorldTools, flaw?: Flaw): SagaWorld {
  const guard = tools.participant();
  const held = new Map<string, number>();
  const add = (key: string, change: number) => held.set(key, (held.get(key) ?? 0) + change).size;
  const book = (s: SagaContext, trip: string, name: string) =>
    s.step(name, {
      // Long results make pages.
      run: (call) =>
        guard(call, () => String(add(`${trip} ${name}`, 1)).padEnd(300)).then(({ result }) => result),
      compensate:
        flaw === 'missing compensation' && name === 'hotel b'
          ? 'none'
          : flaw === 'compensation that is not idempotent'
            ? ({ output }) => output !== undefined && add(`${trip} ${name}`, -1)
            : (call) => guard(call, () => add(`${trip} ${name}`, -1)),
    });
  const car = defineSaga('car', (s, trip: string) => book(s, trip, 'car'));
  let replays = 0;
  const saga = defineSaga(
    'trip',
    async (s, trip: string) => {
      await s.transaction('order', {
        run: () => add(`${trip} order`, 1),
        compensate: () => add(`${trip} order`, -1),
      });
      await s.map(['a', 'b', 'c'], (hotel) => book(s, trip, `hotel ${hotel}`), { limit: 2 });
      if (flaw === 'counter outside of s') await s.step(`mail ${String(replays++)}`, { run: () => 1 });
      await s.child('car', car, {
        input: trip,
        compensate: (call) => guard({ ...call, op: 'run' }, () => add(`${trip} car`, -1)),
      });
      while (
        (await s.race({ yes: s.waitFor('approval'), late: s.sleep('day', 86_400_000) })).winner === 'late'
      )
        await s.step('remind', { run: () => tools.delay() });
      await s.step('pay', { run: (call) => guard(call, () => add(`${trip} pay`, 1)), pivot: true });
      await s.transaction('receipt', { run: () => add(`${trip} receipt`, 1) });
    },
    { limit: { total: 1 } },
  );
  return {
    saga,
    children: [car],
    inputs: ['one', 'two'],
    signals: { approval: true },
    check(outcomes) {
      for (const { input, status } of outcomes)
        for (const name of ['order', 'hotel a', 'hotel b', 'hotel c', 'car', 'pay', 'receipt']) {
          const count = held.get(`${String(input)} ${name}`) ?? 0;
          if (count !== (status === 'completed' ? 1 : 0))
            return `${String(input)} is ${status} with ${String(count)} of ${name}`;
        }
      return undefined;
    },
  };
}
