// Shared by the packages of this toolkit alone. Anything here may change in any release.
export * from './plumbing.js';
