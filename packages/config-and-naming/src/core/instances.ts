// Registrations in a backend: `naming/SERVICE/ID`, with the instance and its `owner` as JSON. `evicted/naming/SERVICE/ID`
// names an owner that must not restore it.
import type { Entry } from '../contract.js';
import type { Instance } from './service-list.js';

/** The value of a registration. */
export type StoredInstance = Omit<Instance, 'id' | 'confirmed'>;

export const INSTANCES = 'naming/';

export function instanceKey(service: string, id: string): string {
  return `${INSTANCES}${service}/${id}`;
}

export function evictionKey(key: string): string {
  return `evicted/${key}`;
}

/** The process that wrote a registration. Undefined if it does not say. */
export function ownerOf({ value }: Entry): string | undefined {
  try {
    const { owner } = JSON.parse(value) as { readonly owner?: unknown };
    return typeof owner === 'string' ? owner : undefined;
  } catch {
    return undefined;
  }
}

export function placeOf(key: string): { readonly service: string; readonly id: string } {
  const [, service = '', id = ''] = key.split('/');
  return { service, id };
}

/** Undefined for an entry that is no registration. */
export function instanceOf({ key, value }: Entry): Instance | undefined {
  try {
    const stored = JSON.parse(value) as StoredInstance & { owner?: string };
    delete stored.owner;
    if (typeof stored.address !== 'string' || !Number.isFinite(stored.weight) || stored.weight < 0)
      return undefined;
    return Object.freeze({ ...stored, id: placeOf(key).id, confirmed: true });
  } catch {
    return undefined;
  }
}
