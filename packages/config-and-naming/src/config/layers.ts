// Sources of values below the published ones:  published ▶ last layer ▶ … ▶ first layer ▶ defaults ▶ the schema's default
import { nearestName, spelling } from '@quorate/runtime/internal';

/**
 * Returns the value of a key, or undefined if it has none. Text that the key's schema refuses is read as JSON, then as a
 * switch such as `True`, `1` or `no`. Empty text counts as no value, unless the key takes text.
 */
export type Layer = (key: string) => unknown;

/** A layer that can explain itself in errors. */
export interface DescribedLayer extends Layer {
  /** The source of a key's value, or of a member within it, such as `SHOP_LIMIT` or `shop.json, line 3`. */
  readonly placeOf: (key: string, ...members: readonly string[]) => string;
  /** Describes what it has that none of these keys reads, and that looks like a mistake. */
  readonly unread: (keys: readonly string[]) => readonly string[];
}

/**
 * Values from the environment: with the prefix `SHOP_`, the keys `maxItems` and `max-items` read `SHOP_MAX_ITEMS`. A variable
 * with the prefix that nearly names a key is reported.
 */
export function environmentLayer(
  prefix: string,
  environment: Readonly<Record<string, string | undefined>> = process.env,
): Layer {
  const placeOf = (key: string): string =>
    prefix + key.replace(/(?<=[a-z\d])(?=[A-Z])|\W/g, '_').toUpperCase();
  // A file of variables that was saved on Windows leaves a carriage return in each.
  const read = (key: string): unknown => environment[placeOf(key)]?.replace(/\r$/, '');
  const unread = (keys: readonly string[]): readonly string[] => {
    const names = keys.map(placeOf);
    const rest = (name: string): string => name.slice(prefix.length);
    return Object.keys(environment)
      .filter((name) => name.toUpperCase().startsWith(prefix.toUpperCase()) && !names.includes(name))
      .flatMap((name) => {
        const meant = nearestName(rest(name), names.map(rest));
        // Without a prefix, most variables belong to others.
        const isOurs = meant !== undefined && (prefix !== '' || spelling(meant) === spelling(name));
        return isOurs ? [`${name} is not a key; did you mean ${prefix}${meant}?`] : [];
      });
  };
  return Object.assign(read, { placeOf, unread }) satisfies DescribedLayer;
}

const SWITCHES: Readonly<Record<string, boolean>> = {
  ...Object.fromEntries(['true', 'yes', 'y', 'on', '1'].map((word) => [word, true])),
  ...Object.fromEntries(['false', 'no', 'n', 'off', '0'].map((word) => [word, false])),
};

/** The ways to read the value of a layer, in the order in which they are tried. */
export function readingsOf(value: unknown): readonly unknown[] {
  if (typeof value !== 'string' && typeof value !== 'number') return [value];
  const word = String(value).trim();
  const readings: unknown[] = [value];
  try {
    if (typeof value === 'string') readings.push(JSON.parse(word));
  } catch {
    readings.push(word);
  }
  if (Object.hasOwn(SWITCHES, word.toLowerCase())) readings.push(SWITCHES[word.toLowerCase()]);
  return readings;
}
