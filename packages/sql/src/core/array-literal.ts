import { isBytes } from '@quorate/runtime/internal';

/**
 * Replaces arrays by PostgreSQL's text form, such as `{"a",NULL}`. Clients disagree on arrays as parameters: some write JSON,
 * some several parameters. The statements of this toolkit cast each of them, so text is right for all.
 */
export function arraysAsText(values: readonly unknown[] | undefined): unknown[] {
  return (values ?? []).map((value) => (Array.isArray(value) ? arrayLiteral(value) : value));
}

/** One array as PostgreSQL writes it (manual 8.15.2). */
export function arrayLiteral(items: readonly unknown[]): string {
  const elements = items.map((item) => {
    if (item === null || item === undefined) return 'NULL';
    if (Array.isArray(item)) return arrayLiteral(item);
    const scalar = item as Uint8Array | string | number | bigint | boolean;
    const text = isBytes(scalar) ? `\\x${Buffer.from(scalar).toString('hex')}` : String(scalar);
    return `"${text.replaceAll(/["\\]/g, String.raw`\$&`)}"`;
  });
  return `{${elements.join(',')}}`;
}
