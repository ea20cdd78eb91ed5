// Sources of values below the published ones:  published ▶ last layer ▶ … ▶ first layer ▶ defaults ▶ the schema's default

/** Returns the value of a key, or undefined if it has none. Text that the key's schema refuses is read as JSON. */
export type Layer = (key: string) => unknown;

/** Values from the environment: with the prefix `SHOP_`, the keys `maxItems` and `max-items` read `SHOP_MAX_ITEMS`. */
export function environmentLayer(
  prefix: string,
  environment: Readonly<Record<string, string | undefined>> = process.env,
): Layer {
  return (key) => environment[prefix + key.replace(/(?<=[a-z\d])(?=[A-Z])|\W/g, '_').toUpperCase()];
}

/** The ways to read the value of the topmost layer that has one, in the order in which they are tried. */
export function readingsOf(layers: readonly Layer[], key: string): readonly unknown[] | undefined {
  const value = layers.reduce<unknown>((below, layer) => layer(key) ?? below, undefined);
  if (value === undefined) return undefined;
  try {
    return typeof value === 'string' ? [value, JSON.parse(value) as unknown] : [value];
  } catch {
    return [value];
  }
}
