// Snapshots of etcd, and servers that start from them.
import { execFile } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { condaPrograms } from '@quorate/testing';
import { onTestFinished } from 'vitest';
import { which } from '../../../packages/testing/src/descriptor.js';
import { startInstance } from '../../../packages/testing/src/instance.js';
import { etcd } from '../../../packages/testing/src/services/etcd.js';
import { sourceOf } from '../../../packages/testing/src/source.js';

/** The machine's `etcdctl`, or else that of conda-forge. */
export async function etcdTools() {
  const program = which('etcdctl') ?? which('etcdctl', await condaPrograms('etcd'));
  if (program === undefined) throw new Error('this drill needs etcdctl or micromamba');
  const folder = await mkdtemp(join(tmpdir(), 'quorate-etcd-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  return {
    snapshot: join(folder, 'backup.db'),

    etcdctl: async (url: string, ...args: string[]): Promise<string> =>
      (await promisify(execFile)(program, ['--endpoints', url, ...args])).stdout,

    /** Starts a server on the data that a command of `etcdctl` has restored. */
    startRestored: async (commandFor: (dataFolder: string) => string) => {
      const plan: typeof etcd.plan = (setup) => {
        const peer = `http://127.0.0.1:${setup.ports[1]}`;
        const member = [
          '--name',
          'test',
          '--initial-cluster',
          `test=${peer}`,
          '--initial-advertise-peer-urls',
          peer,
        ];
        const [, ...args] = commandFor(join(setup.folder, 'data')).split(' ');
        return { ...etcd.plan(setup), initialise: [{ command: program, args: [...args, ...member] }] };
      };
      const instance = await startInstance({ ...etcd, plan }, await sourceOf(etcd));
      onTestFinished(() => instance.stop());
      return instance;
    },
  };
}
