#!/usr/bin/env node
import { namingMain } from '@quorate/config-and-naming/cli';
import manifest from '../package.json' with { type: 'json' };

if (process.argv[2] === '--version') console.log(manifest.version);
else process.exitCode = await namingMain(process.argv.slice(2));
