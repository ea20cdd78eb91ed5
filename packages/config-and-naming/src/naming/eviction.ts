import { integerOption, optionNames, type Runtime } from '@quorate/runtime';
import { auditWrite } from '../operator/audit.js';
import { entryOf } from '../mirror/bounded-backend.js';
import type { Backend } from '../contract.js';
import { MAX_TTL_MS } from '../core/checked-writes.js';
import { evictionKey, instanceKey, ownerOf } from '../core/instances.js';
import { nameOption } from '../core/releases.js';
import { ConfigError } from '../errors.js';

/** Options of `naming.evict`. */
export interface EvictOptions {
  /**
   * How long the process stays out if it still runs, in milliseconds. A new process may take its id at once.
   * @defaultValue 3_600_000
   */
  readonly forMs?: number | undefined;
  /** The name that the audit log shows. */
  readonly author?: string | undefined;
}

/** Takes an instance out of the registry, and keeps its process from restoring it. */
export async function evict(
  { backend, runtime }: { readonly backend: Backend; readonly runtime: Runtime },
  service: string,
  id: string,
  options: EvictOptions,
): Promise<void> {
  const { author, forMs = 3_600_000 } = optionNames('options', options, { forMs: true, author: true });
  const ttlMs = integerOption('forMs', forMs, { min: 1, max: MAX_TTL_MS });
  const key = instanceKey(nameOption('service', service), nameOption('id', id));
  for (;;) {
    const entry = await entryOf(backend, key);
    if (entry === undefined)
      throw new ConfigError('CONFIG_NO_INSTANCE', `${service} has no registered instance ${id}`);
    const detail = `${id} for ${String(ttlMs)} ms`;
    const { state } = await backend.publish([
      { key, value: null, ifRevision: entry.revision },
      { key: evictionKey(key), value: ownerOf(entry) ?? '', ttlMs },
      auditWrite({ action: 'evict', subject: service, detail }, { author, runtime }),
    ]);
    if (state === 'published') return;
  }
}
