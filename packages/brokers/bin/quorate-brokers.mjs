#!/usr/bin/env node
import { createRequire } from 'node:module';
import { main } from '@quorate/brokers/cli';

if (process.argv[2] === '--version') console.log(createRequire(import.meta.url)('../package.json').version);
else process.exitCode = await main(process.argv.slice(2));
