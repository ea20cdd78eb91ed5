// @tier slow
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  CreateBucketCommand,
  ListMultipartUploadsCommand,
  NoSuchUpload,
  S3Client,
  type S3ClientConfig,
} from '@aws-sdk/client-s3';
import { memoryStore, replicate } from '@quorate/replication-adapters';
import { systemRuntime } from '@quorate/runtime';
import {
  backup,
  listBackups,
  pruneBackups,
  restore,
  verifyBackup,
} from '@quorate/replication-adapters/backup';
import { main } from '@quorate/replication-adapters/cli';
import { s3Storage } from '@quorate/replication-adapters/s3';
import { sqlStore } from '@quorate/replication-adapters/sql';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import { cuttingRelay, S3_CREDENTIALS, startS3 } from '@quorate/testing';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import Database from 'better-sqlite3';
import { afterAll, expect, it, onTestFinished, vi } from 'vitest';

const MIB = 1024 * 1024;
const bucket = 'backups';
const server = await startS3();
const clients: S3Client[] = [];

/** With its address, region and credentials given, a client asks nobody else. */
function connect(config: S3ClientConfig = {}): S3Client {
  const fixed = { endpoint: server.url, region: 'us-east-1', credentials: { ...S3_CREDENTIALS } };
  const client = new S3Client({ ...fixed, forcePathStyle: true, defaultsMode: 'standard', ...config });
  clients.push(client);
  return client;
}

/** Calls `hook` before each request of a client, and returns the names of the commands. */
function observed(
  client: S3Client,
  hook: (command: string, input: object) => void = () => undefined,
): string[] {
  const commands: string[] = [];
  client.middlewareStack.add(
    (next, { commandName = '' }) =>
      (args) => {
        commands.push(commandName);
        hook(commandName, args.input);
        return next(args);
      },
    { step: 'initialize' },
  );
  return commands;
}

const alone = (store = memoryStore()) =>
  replicate({
    mode: 'causal',
    members: ['a'],
    store,
    transport: createTransport(createMemoryNetwork().link('a')),
  });

await connect().send(new CreateBucketCommand({ Bucket: bucket }));
afterAll(async () => {
  for (const client of clients) client.destroy();
  await server.stop();
});

it('backs up, prunes and restores through a listing of many pages, beside the files of a neighbour', async () => {
  const client = connect();
  const commands = observed(client, (command, input) => {
    if (command === 'ListObjectsV2Command') Object.assign(input, { MaxKeys: 2 });
  });
  const storage = s3Storage(client, { bucket, prefix: 'stock ä+' });
  const neighbour = s3Storage(client, { bucket, prefix: 'stock ä+2' });
  const store = memoryStore();
  await using node = await alone(store);
  await backup(store, neighbour);
  for (let n = 0; n < 4; n++) {
    await node.write('count', n);
    await backup(store, storage, { full: n === 1 });
  }
  commands.length = 0;
  expect(await storage.list()).toHaveLength(8);
  expect(commands.length).toBeGreaterThanOrEqual(4);
  await pruneBackups(storage, { keep: 1 });
  expect([(await listBackups(storage)).length, (await listBackups(neighbour)).length]).toEqual([3, 1]);
  expect(await verifyBackup(storage, store)).toMatchObject({ keys: 1 });
  const empty = memoryStore();
  await restore(storage, empty);
  await using restored = await alone(empty);
  expect((await restored.read('count')).value).toBe(3);
});

it('sends and fetches a large file in parts, and leaves nothing of one that fails', async () => {
  const client = connect();
  let refusedPart = 0;
  const commands = observed(client, (_, input) => {
    if ('PartNumber' in input && input.PartNumber === refusedPart)
      Object.assign(input, { Bucket: 'missing' });
  });
  const storage = s3Storage(client, { bucket, prefix: 'large', partBytes: 5 * MIB, attempts: 1 });
  const bytes = Buffer.from(systemRuntime.randomBytes(10 * MIB + 1));
  await storage.put('big', bytes);
  expect(bytes.equals((await storage.get('big')) ?? Buffer.alloc(0))).toBe(true);
  for (const name of ['UploadPartCommand', 'GetObjectCommand'])
    expect(commands.filter((one) => one === name)).toHaveLength(3);

  refusedPart = 2;
  await expect(storage.put('broken', bytes.subarray(0, 5 * MIB + 1))).rejects.toMatchObject({
    code: 'STORAGE_FAILED',
  });
  expect((await client.send(new ListMultipartUploadsCommand({ Bucket: bucket }))).Uploads ?? []).toEqual([]);
  await storage.put('empty', new Uint8Array(0));
  expect([await storage.get('broken'), await storage.get('empty')]).toEqual([undefined, new Uint8Array(0)]);
  await storage.delete('broken');
});

it.each([
  ['has stored the file', true],
  ['has dropped the upload', false],
])('reads a file back if the server does not know its upload any more, and %s', async (_, isStored) => {
  const client = connect();
  const storage = s3Storage(client, { bucket, prefix: `lost ${String(isStored)}`, partBytes: 5 * MIB });
  await storage.put('file', Uint8Array.of(1));
  // MinIO answers like this when the last request is repeated. The server of these tests repeats its first answer.
  client.middlewareStack.add(
    (next, { commandName }) =>
      async (args) => {
        if (commandName !== 'CompleteMultipartUploadCommand') return next(args);
        if (isStored) await next(args);
        throw new NoSuchUpload({ message: 'no such upload', $metadata: { httpStatusCode: 404 } });
      },
    { step: 'initialize' },
  );
  const stored = storage.put('file', new Uint8Array(5 * MIB + 1));
  if (isStored) await stored;
  else await expect(stored).rejects.toThrow(/STORAGE_FAILED.*dropped the upload. Call again/);
});

it('tries again when its connection falls silent, and gives up on a server that is frozen', async () => {
  await using relay = await cuttingRelay(server.url);
  const client = connect({ endpoint: relay.url, maxAttempts: 1 });
  const commands = observed(client);
  await s3Storage(client, { bucket }).put('silent', Uint8Array.of(1));
  relay.cut();
  const storage = s3Storage(client, { bucket, timeoutMs: 500, attempts: 30 });
  expect([...((await storage.get('silent')) ?? [])]).toEqual([1]);
  expect(commands.filter((one) => one === 'GetObjectCommand').length).toBeGreaterThan(1);
  relay.freeze();
  await expect(s3Storage(client, { bucket, timeoutMs: 50, attempts: 2 }).list()).rejects.toThrow(
    /STORAGE_FAILED.*Call again/,
  );
});

it('says what is wrong with a bucket or credentials, without trying again', async () => {
  const client = connect({ credentials: { ...S3_CREDENTIALS, secretAccessKey: 'mistyped' } });
  const commands = observed(client);
  await expect(s3Storage(client, { bucket }).get('x')).rejects.toThrow(
    /STORAGE_FAILED.*SignatureDoesNotMatch.*credentials.*requestChecksumCalculation/,
  );
  expect(commands).toHaveLength(1);
  await expect(listBackups(s3Storage(connect(), { bucket: 'missing' }))).rejects.toThrow(/NoSuchBucket/);
  expect(() => s3Storage(client, { bucket, partBytes: MIB })).toThrow(/partBytes/);
});

it('is a place for the command', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'quorate-replica-'));
  onTestFinished(() => {
    vi.unstubAllEnvs();
    rmSync(folder, { recursive: true });
  });
  const env = {
    AWS_REGION: 'us-east-1',
    AWS_ACCESS_KEY_ID: S3_CREDENTIALS.accessKeyId,
    AWS_SECRET_ACCESS_KEY: S3_CREDENTIALS.secretAccessKey,
    AWS_EC2_METADATA_DISABLED: 'true',
    AWS_DEFAULTS_MODE: 'standard',
    AWS_PROFILE: undefined,
    AWS_SESSION_TOKEN: undefined,
  };
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value);
  const file = new Database(join(folder, 'live.db'));
  const node = await alone(await sqlStore(sqliteDatabase(file)));
  await node.write('apples', 12);
  await node.close();
  file.close();
  const lines: string[] = [];
  const output = { out: (line: string) => lines.push(line), error: (line: string) => lines.push(line) };
  const flags = ['--backups', `s3://${bucket}/command`, '--s3-endpoint', server.url, '--quiet'];
  await main(['backup', '--database', `sqlite:${file.name}`, ...flags], output);
  await main(['verify', ...flags], output);
  expect(lines).toContain('keys: 1');
  expect(await listBackups(s3Storage(connect(), { bucket, prefix: 'command' }))).toHaveLength(1);
});
