// Shared by the packages of this toolkit alone. Anything here may change in any release.
export type * from './stores/store.js';
