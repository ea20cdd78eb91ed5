import { createCoordinator, defineSaga, memoryStore, sagaClient } from '@quorate/tcc-saga';
import { expect, it } from 'vitest';

it('finds the reply to a repeat although the run passes its keys on between two reads of the caller', async () => {
  const counter = defineSaga('counter', async (s, count: number) => {
    (await s.receive('add')).reply(count + 1);
    return s.continueAs(count + 1);
  });
  const store = memoryStore();
  await using worker = createCoordinator({ db: store, definitions: [counter], pollMs: 10 });
  await worker.start();
  await worker.begin(counter, { id: 'it', input: 0 });
  const add = (through: typeof worker, key: number) =>
    sagaClient(through).request('it', 'add', null, { dedupeKey: String(key) });
  // With this many keys, a run that ends keeps no copy of them.
  for (let key = 1; key <= 40; key++) await add(worker, key);

  let nextKey = 41;
  const overtaken = new Proxy(store, {
    get(target, name) {
      const member = Reflect.get(target, name);
      if (typeof member !== 'function') return member;
      if (name !== 'messages') return member.bind(target);
      return async (...call) => {
        if (nextKey <= 43) await add(worker, nextKey++);
        return member.apply(target, call);
      };
    },
  });
  await using caller = createCoordinator({ db: overtaken, pollMs: 10 });
  const repeat = add(caller, 7);
  expect(await repeat).toBe(7);
});
