// Written by scripts/subpaths.mjs.
export * from '@quorate/flight-recorder/cli';
