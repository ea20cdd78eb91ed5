#!/usr/bin/env node
import { fileURLToPath } from 'node:url';
import { main } from '@quorate/simulator/cli';
import manifest from '../package.json' with { type: 'json' };

if (process.argv[2] === '--version') console.log(manifest.version);
else process.exitCode = await main(process.argv.slice(2), { program: fileURLToPath(import.meta.url) });
