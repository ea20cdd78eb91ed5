// The size of an install of each package, with the packages of ours that it brings along.
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { manifestOf } from './packed.mjs';

/** The most kilobytes that one install may bring, unpacked. */
const MAX_INSTALL_KB = 6_500;
/** The same for the package `quorate`, which brings all the others. */
const MAX_WHOLE_KB = 12_000;

/** Prints the sizes, from npm's descriptions of the tarballs of the packages `names`. Throws if an install is too large. */
export function checkSizes(names, tarballs) {
  const kilobytes = new Map(names.map((name, at) => [name, tarballs[at].unpackedSize / 1_000]));
  const rows = names.map((name, at) => {
    const brought = [...closure(name)];
    return {
      name,
      version: manifestOf(name).version,
      files: tarballs[at].entryCount,
      packedKb: Math.round(tarballs[at].size / 1_000),
      installKb: Math.round(brought.reduce((sum, one) => sum + kilobytes.get(one), 0)),
      brings: brought.slice(1).join(' ') || 'nothing else',
    };
  });
  console.table(rows);
  const limitOf = (name) => (name === 'quorate' ? MAX_WHOLE_KB : MAX_INSTALL_KB);
  const heavy = rows
    .filter(({ name, installKb }) => installKb > limitOf(name))
    .map(
      ({ name, installKb }) =>
        `${manifestOf(name).name}: an install brings ${installKb} kB, more than ${limitOf(name)}`,
    );
  if (heavy.length > 0) throw new Error(heavy.join('\n'));
}

/** The size of all files below a folder. */
export function bytesIn(folder) {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .reduce((sum, file) => sum + statSync(join(file.parentPath, file.name)).size, 0);
}

/** A package with all of ours that it depends on, itself first. */
function closure(name, found = new Set()) {
  found.add(name);
  for (const dependency of Object.keys(manifestOf(name).dependencies ?? {})) {
    const ours = dependency.startsWith('@quorate/') && dependency.slice('@quorate/'.length);
    if (ours && !found.has(ours)) closure(ours, found);
  }
  return found;
}
