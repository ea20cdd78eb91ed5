// Completes the newest section of the changelogs that `changeset version` has written.

const ENTRY = /^- (?!Uses `).*(?:\n+ {2}.*)*/gm;
const SEVERAL = 'Several packages';

/** Puts the date below the newest version. */
export function withDate(changelog, date) {
  return changelog.replace(/^## .*/m, `$&\n\nReleased on ${date}.`);
}

/**
 * The changelog of `quorate`, whose users notice the changes of all packages. Its newest section gets the newest entries of the `others`,
 * in place of the list of versions that it uses. An entry of several packages stands once, with their names.
 */
export function withEntriesOf(changelog, others) {
  const [title, newest, ...older] = sectionsOf(changelog);
  const own = newest.replace(/^- Uses `.*\n?/m, '').replace(/### Patch Changes\s*$/, '');
  const entries = others
    .map(sectionsOf)
    .flatMap(([name, section]) =>
      (section.match(ENTRY) ?? [])
        .filter((text) => !own.includes(text))
        .map((text) => ({ text, name: headingOf(name), version: headingOf(section) })),
    );
  const parts = new Map([[SEVERAL, []]]);
  for (const [text, [first, ...more]] of Map.groupBy(entries, (entry) => entry.text)) {
    if (more.length === 0) parts.getOrInsert(`${first.name} ${first.version}`, []).push(text);
    else parts.get(SEVERAL).push(withNames(text, [first, ...more]));
  }
  const added = parts
    .entries()
    .filter(([, texts]) => texts.length > 0)
    .map(([heading, texts]) => `### ${heading}\n\n${texts.join('\n')}`);
  return `${[title, own, ...added, ...older].map((part) => part.trim()).join('\n\n')}\n`;
}

function withNames(text, packages) {
  const names = packages.map(({ name }) => `\`${name.replace('@quorate/', '')}\``);
  return text.replace('- ', `- ${names.join(', ')}: `);
}

function sectionsOf(changelog) {
  return changelog.split(/^(?=## )/m);
}

function headingOf(section) {
  return /^#+ (.*)/.exec(section)[1];
}
