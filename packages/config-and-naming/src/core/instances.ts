// Registrations in a backend: `naming/SERVICE/ID`, with the instance as JSON.
import type { Entry } from '../contract.js';
import type { Instance } from './service-list.js';

/** The value of a registration. */
export type StoredInstance = Omit<Instance, 'id' | 'confirmed'>;

export const INSTANCES = 'naming/';

export function instanceKey(service: string, id: string): string {
  return `${INSTANCES}${service}/${id}`;
}

export function placeOf(key: string): { readonly service: string; readonly id: string } {
  const [, service = '', id = ''] = key.split('/');
  return { service, id };
}

/** Undefined for an entry that is no registration. */
export function instanceOf({ key, value }: Entry): Instance | undefined {
  try {
    const stored = JSON.parse(value) as StoredInstance;
    if (typeof stored.address !== 'string' || !Number.isFinite(stored.weight) || stored.weight < 0)
      return undefined;
    return Object.freeze({ ...stored, id: placeOf(key).id, confirmed: true });
  } catch {
    return undefined;
  }
}
