import type { Snippet } from './snippets.mjs';

export declare function filesOf(markdown: string, readFile?: (name: string) => string): Map<string, Snippet>;
