// Reads the file of the command `apply`.
import { readValues } from '@quorate/config-and-naming/file';
import { InvalidOptionError } from '@quorate/runtime';
import { spelling } from '@quorate/runtime/internal';
import type { Warn } from './cli-warnings.js';

/** Reads JSON, or YAML if the file's name says so. */
export async function readAppliedFile(file: string, warn: Warn): Promise<Readonly<Record<string, unknown>>> {
  if (!/\.ya?ml$/i.test(file)) return readValues(file);
  const yaml = await import('yaml').catch(() => {
    throw new InvalidOptionError('--file', file, 'JSON, unless you install the package yaml');
  });
  return readValues(file, (text) => {
    // The parser's own warnings quote the file, which may hold secrets.
    const document = yaml.parseDocument(text, { logLevel: 'error' });
    if (document.errors[0] !== undefined) throw document.errors[0];
    for (const { code, linePos } of document.warnings)
      warn(
        `${file}, line ${String(linePos?.[0].line)}: YAML may misread this line (${code}); put text in quotes`,
      );
    return document.toJS();
  });
}

/** The values of a file under the keys that its names stand for, as in a layer. Other names stay, for the service to refuse. */
export function byKey(
  content: Readonly<Record<string, unknown>>,
  keys: readonly string[],
): readonly (readonly [string, unknown])[] {
  const free = new Set(keys.filter((key) => !Object.hasOwn(content, key)));
  return Object.entries(content)
    .filter(([name]) => name !== '$schema')
    .map(([name, value]) => {
      const key = keys.includes(name)
        ? name
        : ([...free].find((one) => spelling(one) === spelling(name)) ?? name);
      free.delete(key);
      return [key, value];
    });
}
