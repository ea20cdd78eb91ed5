// All packages of one commit as one module, which shares no code with another version.
import { execFileSync } from 'node:child_process';
import { mkdir, mkdtemp, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { createMemoryLog } from '@quorate/durable-log';
import type { createRaft, raftCodec } from '@quorate/raft-core';
import type { startNode } from '@quorate/replicated-log';
import type { KvMachine } from '@quorate/replicated-log/kv';
import type { memoryStore, replicate } from '@quorate/replication-adapters';
import type { createMemoryNetwork, createTransport } from '@quorate/transport';
import { build } from 'esbuild';

export interface Toolkit {
  readonly createMemoryLog: typeof createMemoryLog;
  readonly createRaft: typeof createRaft;
  readonly raftCodec: typeof raftCodec;
  readonly startNode: typeof startNode;
  readonly KvMachine: typeof KvMachine;
  readonly memoryStore: typeof memoryStore;
  readonly replicate: typeof replicate;
  readonly createMemoryNetwork: typeof createMemoryNetwork;
  readonly createTransport: typeof createTransport;
}

const ROOT = join(import.meta.dirname, '../../..');
const EXPORTS = `
  export { createMemoryLog } from '@quorate/durable-log';
  export { createRaft, raftCodec } from '@quorate/raft-core';
  export { startNode } from '@quorate/replicated-log';
  export { KvMachine } from '@quorate/replicated-log/kv';
  export { memoryStore, replicate } from '@quorate/replication-adapters';
  export { createMemoryNetwork, createTransport } from '@quorate/transport';`;

/** The toolkit of a commit or, without one, of the working tree. */
export async function toolkitAt(commit?: string): Promise<Toolkit> {
  const folder = await mkdtemp(join(tmpdir(), 'quorate-toolkit-'));
  try {
    if (commit !== undefined) {
      const paths = ['packages', 'tsconfig.base.json'];
      const input = execFileSync('git', ['archive', commit, ...paths], { cwd: ROOT, maxBuffer: 2 ** 28 });
      execFileSync('tar', ['-x', '-C', folder], { input });
      await mkdir(join(folder, 'node_modules'));
      await symlink(join(folder, 'packages'), join(folder, 'node_modules/@quorate'));
    }
    const outfile = join(folder, 'toolkit.mjs');
    await build({
      stdin: { contents: EXPORTS, resolveDir: commit === undefined ? ROOT : folder },
      outfile,
      bundle: true,
      platform: 'node',
      format: 'esm',
      target: 'node26',
      // As in the build of the packages.
      supported: { 'regexp-unicode-property-escapes': true },
      conditions: ['@quorate/source'],
    });
    return (await import(outfile)) as Toolkit;
  } finally {
    await rm(folder, { recursive: true });
  }
}
