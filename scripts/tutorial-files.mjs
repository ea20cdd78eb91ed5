/**
 * The files that a tutorial has at its end. A block whose first line is a comment such as `// shop.ts` creates that file, and a
 * `diff` block that starts with the same comment changes it.
 *
 * @param readFile reads a file that the page changes without having created it
 */
export function filesOf(markdown, readFile) {
  const files = new Map();
  for (const match of markdown.matchAll(/^```(ts no-run|diff)\n ?\/\/ (\S+\.ts)\n([^]*?)^```$/gm)) {
    const [, language, name, text] = match;
    const line = markdown.slice(0, match.index).split('\n').length + 1;
    if (language === 'diff') {
      const earlier = files.get(name) ?? { line, code: readFile(name) };
      files.set(name, { ...earlier, code: patched(earlier.code, text) });
    } else files.set(name, { line, code: text });
  }
  return files;
}

function patched(code, diff) {
  return diff.split(/^@@\n/m).reduce((text, hunk) => {
    const without = (sign) => hunk.replace(new RegExp(`^[${sign}].*\n`, 'gm'), '').replace(/^./gm, '');
    const around = text.split(without('+'));
    if (around.length !== 2)
      throw new Error(`this part of a diff fits ${around.length - 1} places:\n${hunk}`);
    return around.join(without('-'));
  }, code);
}
