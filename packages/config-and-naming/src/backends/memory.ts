import { optionNames, type Runtime, systemRuntime } from '@quorate/runtime';
import type { Backend } from '../contract.js';
import { backendCapabilities } from '../capabilities.js';
import { checkKeys, checkTtl, checkWrites } from '../core/checked-writes.js';
import { LocalStore } from './local-store.js';

/** Keeps everything in this process: for tests, and for parts of one process that share their configuration. */
export function memoryBackend(options: { readonly runtime?: Runtime } = {}): Backend {
  optionNames('memoryBackend', options, { runtime: true });
  const store = new LocalStore(options.runtime ?? systemRuntime);
  return {
    name: 'memory',
    capabilities: backendCapabilities.memory,
    get: async (prefix) => Promise.resolve(store.get(prefix)),
    publish: async (writes) => Promise.resolve(store.write(checkWrites(writes))),
    renew: async (keys, ttlMs) => Promise.resolve(store.renew(checkKeys(keys), checkTtl(ttlMs))),
    watch: (prefix, after, call) => store.watch(prefix, after, call),
  };
}
