import type { Snippet } from './snippets.mjs';

export declare function filesOf(markdown: string): Map<string, Snippet>;
