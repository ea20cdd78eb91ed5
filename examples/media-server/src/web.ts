// Takes uploads, and serves the admin page. It begins tasks, and runs none.
import { once } from 'node:events';
import express from 'express';
import { quorate, QuorateError } from 'quorate';
import type { Dialect, SqlTransaction } from 'quorate/sql';
import { db } from './database.ts';
import { type AssetVersion, idOf, mail, metadata, redact, thumbnail, transcode } from './queues.ts';

const q = await quorate({ db, schema: 'quorate', start: false, redact });
const queues = [metadata, thumbnail, transcode, mail];
const inspector = q.inspector({
  token: process.env['ADMIN_TOKEN'] ?? '',
  enabled: true,
  rights: ['queues.pause', 'queues.clear', 'queues.retry', 'tasks.retry', 'tasks.cancel', 'tasks.delete'],
});

interface Upload {
  readonly id: string;
  readonly content: string;
}

const ASSET_VERSION = 'id as "assetId", version';

const app = express().use(express.json()).use('/admin', inspector.handler);

// A single upload has somebody waiting for it, so it overtakes an import of many.
app.post('/users/:user/assets', async (request, response) => {
  const { user } = request.params;
  const uploads = request.body as Upload[];
  const priority = uploads.length === 1 ? 'high' : 'low';
  await q.db.transaction(async (tx) => {
    const insert = `insert into assets (id, owner, content) values ($1, $2, $3) returning ${ASSET_VERSION}`;
    const inputs: AssetVersion[] = [];
    for (const { id, content } of uploads)
      inputs.push(...(await tx.query<AssetVersion>(insert, [id, user, content])).rows);
    await q.task(metadata).beginMany(
      inputs.map((input) => ({
        id: idOf(metadata, input.assetId),
        input,
        priority,
        labels: { user },
        // A deleted file with the same id may have left a task behind.
        replace: true,
      })),
      { tx },
    );
  });
  response.sendStatus(202);
});

// A task also has its input and its last error, which are not meant for clients.
app.get('/assets/:id/progress', async (request, response) => {
  const task = await q.task(transcode).read(idOf(transcode, request.params.id));
  response.json({ status: task?.status, progress: task?.progress });
});

// However often somebody clicks, an asset has one such task. The id is free again when the task has ended.
app.post('/assets/:id/thumbnail', async (request, response) => {
  const select = `select ${ASSET_VERSION} from assets where id = $1`;
  const [input] = (await q.db.query<AssetVersion>(select, [request.params.id])).rows;
  if (input === undefined) return void response.sendStatus(404);
  response.json(await q.task(thumbnail).begin({ id: idOf(thumbnail, input.assetId), input, onceForMs: 0 }));
});

/** Removes a waiting task, cancels a running one, and deletes one that has ended. Returns the outcome of `remove`. */
async function discardTask(
  tx: SqlTransaction<Dialect>,
  queue: (typeof queues)[number],
  assetId: string,
): Promise<string> {
  const tasks = q.task<unknown, unknown, unknown>(queue);
  const id = idOf(queue, assetId);
  const outcome = await tasks.remove(id, { tx });
  try {
    if (outcome === 'running') await tasks.cancel(id, { tx });
  } catch (error) {
    const hasEnded = error instanceof QuorateError && error.code === 'SAGA_NOT_FOUND';
    if (!hasEnded) throw error;
  }
  await tasks.delete({ ids: [id] }, { tx });
  return outcome;
}

app.delete('/assets/:id', async (request, response) => {
  const assetId = request.params.id;
  const answers = await q.db.transaction(async (tx) => {
    await tx.query('delete from assets where id = $1', [assetId]);
    const byQueue: Record<string, string> = {};
    for (const queue of queues) byQueue[queue.name] = await discardTask(tx, queue, assetId);
    return byQueue;
  });
  response.json(answers);
});

app.delete('/users/:user', async (request, response) => {
  const { user } = request.params;
  await q.db.query('delete from users where id = $1', [user]);
  response.json(await q.erase({ labels: { user } }));
});

const server = app.listen(Number(process.env['PORT']), '127.0.0.1');
await once(server, 'listening');

async function shutDown(): Promise<void> {
  await inspector.close();
  await new Promise((resolve) => server.close(resolve));
  await q.close();
}
process.once('SIGTERM', () => void shutDown());
