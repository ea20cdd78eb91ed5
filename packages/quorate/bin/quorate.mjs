#!/usr/bin/env node
import { main } from 'quorate/cli';

process.exitCode = await main(process.argv.slice(2));
