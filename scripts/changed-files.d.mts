export function testSelector(root: string): (changed: readonly string[]) => string[];
export function findChangedFiles(options: { root: string; changedSince?: string | boolean }): string[];
