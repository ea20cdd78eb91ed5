#!/usr/bin/env node
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import manifest from '../package.json' with { type: 'json' };

const SOURCES = '--conditions=@quorate/source';
const isBuilt = existsSync(new URL('../dist/cli.js', import.meta.url));

if (process.argv[2] === '--version') console.log(manifest.version);
else if (isBuilt || process.execArgv.includes(SOURCES)) {
  const { main } = await import('@quorate/replicated-log/cli');
  process.exitCode = await main(process.argv.slice(2));
} else {
  // A clone of the repository that was not built yet: runs the sources.
  const args = [SOURCES, '--import', import.meta.resolve('tsx'), fileURLToPath(import.meta.url)];
  const { status } = spawnSync(process.execPath, [...args, ...process.argv.slice(2)], { stdio: 'inherit' });
  process.exitCode = status ?? 1;
}
