import { numberOption } from '@quorate/runtime';

/** The checked `timeoutMs` of a broker. */
export function timeoutOption({ timeoutMs }: { readonly timeoutMs?: number }, defaultMs = 10_000): number {
  return numberOption('timeoutMs', timeoutMs ?? defaultMs, { min: 1, max: 3_600_000 });
}
