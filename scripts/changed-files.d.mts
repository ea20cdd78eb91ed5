export function testSelector(root: string): (changed: readonly string[]) => string[];
