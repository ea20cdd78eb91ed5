import { AsyncLocalStorage } from 'node:async_hooks';

// Up to Node 22, every promise of a thread pays for each AsyncLocalStorage that was ever used in it. Later versions lack this method.
const prototype = AsyncLocalStorage.prototype as { _enable?: (this: AsyncLocalStorage<unknown>) => void };
const enable = prototype._enable;
const used = new Set<AsyncLocalStorage<unknown>>();
if (enable !== undefined) {
  prototype._enable = function () {
    used.add(this);
    enable.call(this);
  };
}

/** Turns off the storages that earlier test files have used in this thread. Each turns itself on again when it is next used. */
export function dropAsyncContexts(): void {
  for (const storage of used) storage.disable();
  used.clear();
}
