import { spawnSync } from 'node:child_process';
import { realpathSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { type ServiceDescriptor, which } from '../descriptor.js';

/**
 * Moto, an emulator of AWS, for SQS and SNS on one port. It keeps nothing on disk. Debian's build is too old for the protocol
 * of today's SDK. The program is the Python beside `moto_server`, which has moto's modules.
 */
export const sqs: ServiceDescriptor = {
  name: 'sqs',
  variable: 'SQS_URL',
  brewFormula: 'moto',
  condaPackage: 'moto',
  onDemand: true,
  locate(folder) {
    const server = behindShim(which('moto_server', folder));
    return server === undefined ? undefined : which('python3', dirname(realpathSync(server)));
  },
  plan: ({ program, ports }) => ({
    run: {
      command: program,
      args: [join(import.meta.dirname, '../moto-server.py'), '127.0.0.1', String(ports[0])],
      env: { AWS_EC2_METADATA_DISABLED: 'true' },
    },
  }),
  url: (port) => `http://test:test@127.0.0.1:${String(port)}`,
  async probe(url) {
    const { protocol, origin } = new URL(url);
    if (protocol === 'https:') return 'AWS';
    const text = await (await fetch(origin)).text();
    return /^moto (\S+)$/.exec(text)?.[1] ?? 'unknown';
  },
};

/** The shims of pyenv share a folder, but `python3` and `moto_server` there can belong to different installations. */
function behindShim(program: string | undefined): string | undefined {
  if (program === undefined || basename(dirname(program)) !== 'shims') return program;
  const { error, status, stdout } = spawnSync('pyenv', ['which', basename(program)], { encoding: 'utf8' });
  // Other version managers have such a folder too.
  if (error !== undefined) return program;
  return status === 0 ? stdout.trim() : undefined;
}
