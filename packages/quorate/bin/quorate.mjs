#!/usr/bin/env node
import { createRequire } from 'node:module';
import { fileURLToPath } from 'node:url';
import { main } from 'quorate/cli';

const { version } = createRequire(import.meta.url)('../package.json');
process.exitCode = await main(process.argv.slice(2), { program: fileURLToPath(import.meta.url), version });
