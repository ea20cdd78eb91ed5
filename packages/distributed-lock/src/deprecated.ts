// Names and ways of earlier releases.
import type { BackendCall, LockBackend } from './contract.js';

/** @deprecated Use `BackendCall`. Only a backend whose `waiting` is `blocking` gets `waitMs`, and it is zero. */
export interface ClaimCall extends BackendCall {
  readonly waitMs: number;
}

/** Turns a backend that waits inside of `claim` into one that answers at once and is asked again. Others stay as they are. */
export function withoutBlocking(backend: LockBackend): LockBackend {
  if (backend.capabilities.waiting !== 'blocking') return backend;
  const changed: Partial<LockBackend> = {
    capabilities: { ...backend.capabilities, waiting: 'retry', fifo: false },
    claim: (request, { signal }, watch) => backend.claim(request, { signal, waitMs: 0 } as ClaimCall, watch),
  };
  return new Proxy({} as LockBackend, {
    get(_, name: keyof LockBackend) {
      const member: unknown = Reflect.get(changed, name) ?? Reflect.get(backend, name);
      return typeof member === 'function' ? (member.bind(backend) as unknown) : member;
    },
  });
}
