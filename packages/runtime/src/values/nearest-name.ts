/** A name without its letter case and separators. */
export function spelling(name: string): string {
  return name.toLowerCase().replaceAll(/[\s_.-]/g, '');
}

/** The one of `names` that `name` is most likely a misspelling of. Undefined if none is within two edits, or one for a short name. */
export function nearestName(name: string, names: readonly string[]): string | undefined {
  const distance = (other: string): number => editDistance(spelling(name), spelling(other));
  return names
    .filter((other) => distance(other) <= (other.length > 4 ? 2 : 1))
    .sort((one, other) => distance(one) - distance(other))[0];
}

/** Counts the insertions, deletions, replacements and swaps of neighbours that turn one text into the other. */
function editDistance(from: string, to: string): number {
  let earlier: number[] = [];
  let row = Array.from({ length: to.length + 1 }, (_, index) => index);
  for (let i = 0; i < from.length; i++) {
    const next = [i + 1];
    for (let j = 0; j < to.length; j++) {
      const replaced = (row[j] ?? 0) + (from[i] === to[j] ? 0 : 1);
      const swapped = from[i] === to[j - 1] && from[i - 1] === to[j] ? (earlier[j - 1] ?? 0) + 1 : Infinity;
      next.push(Math.min(replaced, swapped, (row[j + 1] ?? 0) + 1, (next[j] ?? 0) + 1));
    }
    earlier = row;
    row = next;
  }
  return row.at(-1) ?? 0;
}
