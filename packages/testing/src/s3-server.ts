import { join } from 'node:path';
import { QuorateError } from '@quorate/runtime';
import { condaPrograms } from './conda.js';
import { which } from './descriptor.js';
import { type Instance, type Startable, startInstance } from './instance.js';

/** The only credentials that the server of {@link startS3} takes. */
export const S3_CREDENTIALS = { accessKeyId: 'quorate', secretAccessKey: 'quorate-secret' } as const;

/** SeaweedFS with its S3 gateway, on 127.0.0.1 only and without telemetry. */
const seaweedfs: Startable = {
  name: 'seaweedfs',
  ports: 8,
  plan({ program, folder, ports }) {
    const flags = ['s3', 'master', 'volume', 'filer'].flatMap((part) => [
      `${part}.port`,
      `${part}.port.grpc`,
    ]);
    const credentials = [
      { accessKey: S3_CREDENTIALS.accessKeyId, secretKey: S3_CREDENTIALS.secretAccessKey },
    ];
    const identities = [{ name: 'tests', credentials, actions: ['Admin', 'Read', 'Write', 'List'] }];
    return {
      files: { 's3.json': JSON.stringify({ identities }) },
      run: {
        command: program,
        cwd: folder,
        args: [
          ...['server', '-ip=127.0.0.1', '-ip.bind=127.0.0.1', `-dir=${folder}`, '-master.telemetry=false'],
          ...['-master.volumeSizeLimitMB=256', '-volume.max=32', '-volume.minFreeSpace=0'],
          ...['-s3', `-s3.config=${join(folder, 's3.json')}`, '-s3.port.iceberg=0'],
          ...['s3', 'filer'].map((part) => `-${part}.localSocket=${join(folder, `${part}.sock`)}`),
          ...flags.map((flag, at) => `-${flag}=${String(ports[at])}`),
        ],
      },
      // An orderly end takes half a minute.
      stopSignal: 'SIGKILL',
    };
  },
  url: (port) => `http://127.0.0.1:${String(port)}`,
  async probe(url) {
    const answer = await fetch(new URL('/status', url));
    if (!answer.ok) throw new Error(`seaweedfs answers ${String(answer.status)}`);
    return answer.headers.get('server') ?? 'unknown';
  },
};

/** Starts an S3-compatible server for the caller alone: `weed` of this machine, or that of conda-forge. */
export async function startS3(): Promise<Instance> {
  const local = which('weed');
  const folder = local === undefined ? await condaPrograms('seaweedfs') : undefined;
  const program = folder === undefined ? local : which('weed', folder);
  if (program === undefined)
    throw new QuorateError(
      'SERVICE_UNAVAILABLE',
      'no seaweedfs server for the tests: install weed, or micromamba',
    );
  return startInstance(seaweedfs, {
    kind: 'program',
    origin: local === undefined ? 'conda-forge' : 'local binary',
    program,
  });
}
