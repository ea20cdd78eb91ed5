#!/usr/bin/env node
import { main } from '@quorate/brokers/cli';
import manifest from '../package.json' with { type: 'json' };

if (process.argv[2] === '--version') console.log(manifest.version);
else process.exitCode = await main(process.argv.slice(2));
