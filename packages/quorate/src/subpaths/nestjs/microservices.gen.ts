// Written by scripts/subpaths.mjs.
export * from '@quorate/nestjs/microservices';
