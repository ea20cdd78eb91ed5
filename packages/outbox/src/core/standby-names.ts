/** PostgreSQL's setting `synchronous_standby_names`. Pure. */

/** The method and number before a list in parentheses, as in `ANY 2 (a, b, c)`. */
const METHOD = /^\s*(?:(?:first|any)\s+)?\d+\s*\(/i;
const NAME = /"((?:[^"]|"")*)"|[^\s,()"]+/g;

/** Whether the setting includes a connection with this `application_name`. The server ignores case, also within quotes. */
export function namesStandby(setting: string, applicationName: string): boolean {
  if (setting === '') return false;
  return [...setting.replace(METHOD, '').matchAll(NAME)]
    .map(([bare, quoted]) => (quoted?.replaceAll('""', '"') ?? bare).toLowerCase())
    .some((name) => name === '*' || name === applicationName.toLowerCase());
}
