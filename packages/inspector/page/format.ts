// Numbers and times for people.
import type { Cell } from '../src/wire.js';

/** The header `Date` has whole seconds, so smaller differences between the clocks cannot be told. */
const MIN_SKEW_MS = 3_000;
const UNITS = [
  ['d', 86_400_000, 2],
  ['h', 3_600_000, 2],
  ['min', 60_000, 2],
  ['s', 1_000, 1],
] as const;

let skewMs = 0;

/** Makes ages follow the service's clock, given its header `Date`. */
export function setClock(date: string | null): void {
  const differenceMs = Date.parse(date ?? '') - Date.now();
  if (Math.abs(differenceMs) > MIN_SKEW_MS) skewMs = differenceMs;
}

/** The service's time. */
export function now(): number {
  return Date.now() + skewMs;
}

/** A length of time in its fitting unit, such as `340 ms`, `2.5 s` or `14 min`. */
export function duration(ms: number): string {
  const [unit, size] = UNITS.find(([, one, least]) => ms >= least * one) ?? ['ms', 1];
  return `${unit === 's' && ms < 10_000 ? Math.floor(ms / 100) / 10 : Math.floor(ms / size)} ${unit}`;
}

/** A time as its distance from now. */
export function age(atMs: number): string {
  const ms = Math.trunc((now() - atMs) / 1_000) * 1_000;
  return ms === 0 ? 'now' : ms > 0 ? `${duration(ms)} ago` : `in ${duration(-ms)}`;
}

/** A figure, with separators in large numbers. */
export function figure(value: Cell): string {
  return typeof value === 'number' ? value.toLocaleString('en') : value;
}

/** A number with its noun. */
export function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`;
}
