/** Up to `count` of the items, in random order. */
export function sample(items: readonly string[], count: number, random: () => number): string[] {
  const rest = [...items];
  const chosen: string[] = [];
  while (chosen.length < count && rest.length > 0) {
    const at = Math.floor(random() * rest.length);
    const [last, one] = [rest.pop(), rest[at]];
    if (last === undefined) break;
    chosen.push(one ?? last);
    if (at < rest.length) rest[at] = last;
  }
  return chosen;
}
