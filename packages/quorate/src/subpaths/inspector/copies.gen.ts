// Written by scripts/subpaths.mjs.
export * from '@quorate/inspector/copies';
