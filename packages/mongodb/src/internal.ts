// Shared with the package `quorate` alone. Anything here may change in any release.
export type { DatabaseParts } from './parts.js';
