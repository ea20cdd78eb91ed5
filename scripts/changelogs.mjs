// Completes the newest section of the changelogs that `changeset version` has written.

const ENTRY = /^- (?!Uses `).*(?:\n+ {2}.*)*/gm;

/** Puts the date below the newest version. */
export function withDate(changelog, date) {
  return changelog.replace(/^## .*/m, `$&\n\nReleased on ${date}.`);
}

/**
 * The changelog of `quorate`, whose users notice the changes of all packages. Its newest section gets the newest entries of the `others`,
 * each once, in place of the list of versions that it uses.
 */
export function withEntriesOf(changelog, others) {
  const [title, newest, ...older] = sectionsOf(changelog);
  const own = newest.replace(/^- Uses `.*\n?/m, '').replace(/### Patch Changes\s*$/, '');
  const seen = new Set(own.match(ENTRY));
  const parts = [own.trim()];
  for (const [name, section] of others.map(sectionsOf)) {
    const entries = (section.match(ENTRY) ?? []).filter((entry) => !seen.has(entry));
    for (const entry of entries) seen.add(entry);
    if (entries.length > 0) parts.push(`### ${headingOf(name)} ${headingOf(section)}`, entries.join('\n'));
  }
  return `${[title, ...parts, ...older].map((part) => part.trim()).join('\n\n')}\n`;
}

function sectionsOf(changelog) {
  return changelog.split(/^(?=## )/m);
}

function headingOf(section) {
  return /^#+ (.*)/.exec(section)[1];
}
