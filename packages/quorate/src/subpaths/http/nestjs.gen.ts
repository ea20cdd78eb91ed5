// Written by scripts/subpaths.mjs.
export * from '@quorate/http/nestjs';
