// Writes Prisma's client for the schema that is its argument, with no other download than npm's.
// `npm run example` puts this file into each copy that uses Prisma.
import { spawnSync } from 'node:child_process';

const { status } = spawnSync(
  process.execPath,
  ['node_modules/prisma/build/index.js', 'generate', '--no-hints', '--schema', process.argv[2]],
  {
    stdio: 'inherit',
    // Prisma would look for updates, and download its engine for migrations, which generating a client does not use.
    env: { CHECKPOINT_DISABLE: '1', PRISMA_SCHEMA_ENGINE_BINARY: process.execPath, ...process.env },
  },
);
process.exitCode = status ?? 1;
