// The lines of a changelog: without commits, and without "updated" dependencies that had no earlier version.
exports.getReleaseLine = async ({ summary }) => `- ${summary.replace(/\n(?=.)/g, '\n  ')}`;

exports.getDependencyReleaseLine = async (_changesets, dependencies) =>
  dependencies
    .filter(({ oldVersion }) => oldVersion !== '0.0.0')
    .map(({ name, newVersion }) => `- Uses \`${name}\` ${newVersion}.`)
    .join('\n');
