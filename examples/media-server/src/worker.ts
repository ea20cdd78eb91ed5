// Runs the tasks. A task may run again after a crash, so each write is either idempotent, or in a hook that commits with the task's end.
import { debuglog } from 'node:util';
import {
  defineTask,
  idempotencyKey,
  NonRetryableError,
  type Quorate,
  quorate,
  type TaskContext,
} from 'quorate';
import { sleep, systemRuntime } from 'quorate/runtime';
import type { SqlTransaction } from 'quorate/sql';
import { db } from './database.ts';
import { type AssetVersion, idOf, mail, metadata, redact, thumbnail, transcode } from './queues.ts';

/** Release 1 cannot read HEIC. */
const release = Number(process.env['RELEASE'] ?? 2);
/** 25 attempts last about half an hour. */
const maxAttempts = Number(process.env['ATTEMPTS'] ?? 25);
/** Prints with `NODE_DEBUG=media`. */
const log = debuglog('media');

interface Asset {
  readonly owner: string;
  readonly address: string;
  readonly content: string;
}

/** Undefined if it was deleted while its task was running. */
async function assetOf({ assetId, version }: AssetVersion, tx?: SqlTransaction): Promise<Asset | undefined> {
  const text =
    'select owner, address, content from assets join users on users.id = owner where assets.id = $1 and version = $2';
  return (await (tx ?? q.db).query<Asset>(text, [assetId, version])).rows[0];
}

const addRendition = (
  tx: SqlTransaction,
  { assetId, version }: AssetVersion,
  kind: string,
): Promise<unknown> =>
  tx.query('insert into renditions select id, $3, $4 from assets where id = $1 and version = $2', [
    assetId,
    version,
    kind,
    release,
  ]);

const readMetadata = defineTask(
  metadata,
  async (input, { id }) => {
    log('running %s', id);
    const { content = '' } = (await assetOf(input)) ?? {};
    if (content.startsWith('heic') && release < 2) throw new NonRetryableError('HEIC is not supported');
    return {
      kind: content.startsWith('mp4') ? ('video' as const) : ('photo' as const),
      bytes: content.length,
    };
  },
  {
    maxAttempts,
    onFailed: (tx, { input, error }) =>
      tx.query('update assets set problem = $3 where id = $1 and version = $2', [
        input.assetId,
        input.version,
        error,
      ]),
    async onCompleted(tx, { input, result }) {
      const asset = await assetOf(input, tx);
      if (asset === undefined) return;
      await tx.query('update assets set kind = $3, problem = null where id = $1 and version = $2', [
        input.assetId,
        input.version,
        result?.kind,
      ]);
      const next = { input, labels: { user: asset.owner }, replace: true, tx };
      await q.task(thumbnail).begin({ ...next, id: idOf(thumbnail, input.assetId) });
      if (result?.kind === 'video')
        await q.task(transcode).begin({ ...next, id: idOf(transcode, input.assetId) });
    },
  },
);

const makeThumbnail = defineTask(
  thumbnail,
  async (_, { id, signal }) => {
    log('running %s', id);
    await sleep(systemRuntime, 50, { signal });
  },
  {
    maxAttempts,
    localConcurrency: 4,
    onCompleted: (tx, { input }) => addRendition(tx, input, 'thumbnail'),
  },
);

const transcodeVideo = defineTask(
  transcode,
  async (_, { id, setProgress, signal }: TaskContext<number>) => {
    log('running %s', id);
    for (let percent = 0; percent < 100; percent += 10) {
      setProgress(percent);
      await sleep(systemRuntime, 200, { signal });
    }
  },
  {
    maxAttempts,
    async onCompleted(tx, { input }) {
      const asset = await assetOf(input, tx);
      if (asset === undefined) return;
      await addRendition(tx, input, 'stream');
      await q.task(mail).begin({
        id: idOf(mail, input.assetId),
        input: { assetId: input.assetId, to: asset.address },
        labels: { user: asset.owner },
        replace: true,
        tx,
      });
    },
  },
);

// The table stands in for a mail provider that takes an idempotency key.
const sendMail = defineTask(
  mail,
  async ({ assetId }, task) => {
    log('running %s', task.id);
    await q.db.query('insert into mails values ($1, $2) on conflict do nothing', [
      idempotencyKey(task),
      assetId,
    ]);
  },
  { maxAttempts, rateLimit: { name: 'mail provider', limit: 10, perMs: 1_000 } },
);

const q: Quorate = await quorate({
  db,
  schema: 'quorate',
  tasks: [readMetadata, makeThumbnail, transcodeVideo, sendMail],
  redact,
});
console.log(`a worker of release ${release} is ready`);

process.once('SIGTERM', () => void q.close());
