import { type Coordinator, defineSaga, type SagaContext } from '@quorate/tcc-saga';
import { expect, expectTypeOf, it } from 'vitest';
import { typeErrorsOf } from '../../../test/type-errors.js';

const declared = defineSaga('declared', (s: SagaContext<string, { paid: number }>) => s.waitFor('paid'));
const plain = defineSaga('plain', (s) => s.waitFor<number>('paid'));

it('a handle checks the signals that a saga declares, and takes any if it declares none', () => {
  const use = async (coordinator: Coordinator) => {
    await coordinator.handle(declared, 'a').signal('paid', 100, { dedupeKey: 'x' });
    // @ts-expect-error the payload is a number
    await coordinator.handle(declared, 'a').signal('paid', '100');
    // @ts-expect-error there is no such signal
    await coordinator.handle(declared, 'a').signal('payed', 100);
    await coordinator.handle(plain, 'a').signal('any', '100', { dedupeKey: 'x' });
    return (await coordinator.handle(declared, 'a').wait()).result;
  };
  expectTypeOf(use).returns.resolves.toEqualTypeOf<number | undefined>();
  expect(typeErrorsOf(import.meta.filename)).toEqual([[]]);
});
