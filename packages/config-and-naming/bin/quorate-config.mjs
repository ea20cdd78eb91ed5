#!/usr/bin/env node
import { configMain } from '@quorate/config-and-naming/cli';
import manifest from '../package.json' with { type: 'json' };

if (process.argv[2] === '--version') console.log(manifest.version);
else process.exitCode = await configMain(process.argv.slice(2));
