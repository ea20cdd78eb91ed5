import type { ClientProxy } from '@nestjs/microservices';
import type { QuorateClient } from '@quorate/nestjs/microservices';
import { expect, expectTypeOf, test } from 'vitest';
import { typeErrorsOf } from '../../../test/type-errors.js';

test("the client takes Nest's parameters, so that stubs and subclasses can use the pattern", () => {
  expectTypeOf<Parameters<QuorateClient['send']>>().toEqualTypeOf<Parameters<ClientProxy['send']>>();
  expectTypeOf<Parameters<QuorateClient['emit']>>().toEqualTypeOf<Parameters<ClientProxy['emit']>>();
  expect(typeErrorsOf(import.meta.filename)).toEqual([[]]);
});
