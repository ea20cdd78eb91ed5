#!/usr/bin/env node
import { createRequire } from 'node:module';
import { fileURLToPath } from 'node:url';
import { main } from '@quorate/simulator/cli';

if (process.argv[2] === '--version') console.log(createRequire(import.meta.url)('../package.json').version);
else process.exitCode = await main(process.argv.slice(2), { program: fileURLToPath(import.meta.url) });
