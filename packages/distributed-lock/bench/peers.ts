/** The other libraries, with the part of their types that the benchmarks use. */
import { loadPeers } from '@quorate/testing/bench';

const load = loadPeers({
  'advisory-lock': '2.0.0',
  ioredis: '6.2.0',
  'redis-semaphore': '6.0.0',
  redlock4: 'npm:redlock@4.2.0',
  redlock5: 'npm:redlock@5.0.0-beta.2',
});

type NewRedlock<Methods> = new (
  clients: readonly object[],
  options: { readonly retryCount: number },
) => Methods;

export const { Mutex } = load('redis-semaphore') as {
  Mutex: new (
    client: object,
    key: string,
    options: object,
  ) => Record<'acquire' | 'release', () => Promise<void>>;
};

export const Redlock4 = load('redlock4') as NewRedlock<{
  lock(key: string, ttlMs: number): Promise<{ unlock(): Promise<void> }>;
}>;

export const { default: Redlock5 } = load('redlock5') as {
  default: NewRedlock<{
    on(event: 'error', listen: () => void): void;
    acquire(keys: readonly string[], ttlMs: number): Promise<{ release(): Promise<unknown> }>;
  }>;
};

export const { default: advisoryLock } = load('advisory-lock') as {
  default: (url: string) => (key: string) => { lock(): Promise<() => Promise<void>> };
};
