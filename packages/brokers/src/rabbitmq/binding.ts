/** Whether a topic exchange routes a topic by a binding, in which `*` stands for one word and `#` for any number. */
export function matchesBinding(binding: string, topic: string): boolean {
  const words = topic.split('.');
  /** For each number of words, whether the binding so far matches them. */
  let matched = [true, ...words.map(() => false)];
  for (const part of binding.split('.')) {
    const before = matched;
    const first = before.indexOf(true);
    matched = before.map((_, count) =>
      part === '#'
        ? first !== -1 && count >= first
        : before[count - 1] === true && (part === '*' || part === words[count - 1]),
    );
  }
  return matched[words.length] === true;
}
