/** Headers from their JSON. Bytes of other publishers may hold anything: what is no string is left out. */
export function headersOf(json: string | undefined): Readonly<Record<string, string>> {
  if (json === undefined || json === '{}') return {};
  let headers: unknown;
  try {
    headers = JSON.parse(json);
  } catch {
    return {};
  }
  // Nearly all headers are texts, and need no copy.
  const isRecord = typeof headers === 'object' && headers !== null && !Array.isArray(headers);
  return isRecord && Object.values(headers as object).every((value) => typeof value === 'string')
    ? (headers as Record<string, string>)
    : stringsOf(headers);
}

/** The entries of an object that are strings. */
export function stringsOf(headers: unknown): Readonly<Record<string, string>> {
  if (typeof headers !== 'object' || headers === null) return {};
  return Object.fromEntries(
    Object.entries(headers).filter((entry): entry is [string, string] => typeof entry[1] === 'string'),
  );
}
