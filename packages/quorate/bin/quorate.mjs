#!/usr/bin/env node
import { fileURLToPath } from 'node:url';
import { main } from 'quorate/cli';
import manifest from '../package.json' with { type: 'json' };

const { version } = manifest;
process.exitCode = await main(process.argv.slice(2), { program: fileURLToPath(import.meta.url), version });
