// The lines of a changelog: without commits, and without "updated" dependencies that had no earlier version.
// A changeset that is a list already gets no further bullet.
exports.getReleaseLine = async ({ summary }) =>
  summary.startsWith('- ') ? summary : `- ${summary.replace(/\n(?=.)/g, '\n  ')}`;

exports.getDependencyReleaseLine = async (_changesets, dependencies) => {
  const used = dependencies
    .filter(({ oldVersion }) => oldVersion !== '0.0.0')
    .map(({ name, newVersion }) => `\`${name}\` ${newVersion}`);
  return used.length === 0 ? '' : `- Uses ${used.join(', ')}.`;
};
