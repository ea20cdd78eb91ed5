import { createVirtualRuntime } from '@quorate/runtime/virtual';
import {
  type AnyDefinition,
  BranchRefused,
  type CoordinatorOptions,
  createCoordinator,
  memoryStore,
} from '@quorate/tcc-saga';
import { expect } from 'vitest';

export const done = { run: () => 1, compensate: 'none' } as const;
export const hang = () => new Promise<never>(() => undefined);
export const refuse = (): never => {
  throw new BranchRefused('no');
};

/** Coordinators on one store in virtual time. */
export function fleet(...definitions: AnyDefinition[]) {
  const runtime = createVirtualRuntime();
  const store = memoryStore({ runtime });
  const errors: Error[] = [];
  const create = (options: Partial<CoordinatorOptions> = {}) =>
    createCoordinator({
      db: store,
      runtime,
      definitions,
      onError: (error) => errors.push(error),
      ...options,
    });
  const start = (options?: Partial<CoordinatorOptions>) => {
    const coordinator = create(options);
    coordinator.start();
    return coordinator;
  };
  const client = create();
  const after = async (ms: number, id = 'it') => {
    await runtime.advance(ms);
    return (await client.status(id)) ?? expect.fail(`${id} is gone`);
  };
  return { runtime, store, errors, create, start, client, after };
}
