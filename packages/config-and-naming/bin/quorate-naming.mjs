#!/usr/bin/env node
import { createRequire } from 'node:module';
import { namingMain } from '@quorate/config-and-naming/cli';

if (process.argv[2] === '--version') console.log(createRequire(import.meta.url)('../package.json').version);
else process.exitCode = await namingMain(process.argv.slice(2));
