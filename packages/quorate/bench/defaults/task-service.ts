/** One of the two processes that share the tasks of a library. It answers the commands of its parent. Any error ends it. */
import { strict as assert } from 'node:assert';
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { deferred } from '@quorate/runtime';
import { Pool } from 'pg';
import { startBullTasks, startDbosTasks, startQuorateTasks } from './task-libraries.js';
import { now } from './workloads.js';

const LIBRARIES = { Quorate: startQuorateTasks, DBOS: startDbosTasks, BullMQ: startBullTasks };

/** The argument of this script. */
export interface TaskSetup {
  readonly library: keyof typeof LIBRARIES;
  readonly url: string;
  readonly redisUrl: string;
  /** The manifest beside the installed peers. */
  readonly peers: string;
  readonly isWorker: boolean;
}

const { library, url, redisUrl, peers, isWorker } = JSON.parse(process.argv[2] ?? '') as TaskSetup;

function fail(error: unknown): never {
  console.error(`${library} failed:`, error);
  process.exit(1);
}

let [begun, aborted] = [deferred<number>(), deferred<number>()];

async function endless(signal: AbortSignal): Promise<void> {
  begun.resolve(now());
  await once(signal, 'abort');
  aborted.resolve(now());
}

const pool = new Pool({ connectionString: url });
const site = { url, redisUrl, pool, load: createRequire(peers), fail };
const tasks = await LIBRARIES[library]({ ...site, endless: isWorker ? endless : undefined });

/** Each returns a time: `echo` a duration, and the others a moment. The last two are the worker's. */
const commands = {
  async echo(id: string): Promise<number> {
    const start = now();
    assert.equal(await tasks.echo(id), id);
    return now() - start;
  },
  begin: (id: string): Promise<number> => tasks.beginEndless(id).then(now),
  async cancel(id: string): Promise<number> {
    const start = now();
    await tasks.cancel(id);
    return start;
  },
  begun: (): Promise<number> => begun.promise.finally(() => (begun = deferred())),
  aborted: (): Promise<number> => aborted.promise.finally(() => (aborted = deferred())),
};

export type TaskCommand = keyof typeof commands;

process.on('message', ([name, id]: [TaskCommand, string]) => {
  commands[name](id).then((result) => process.send?.(result), fail);
});
process.on('disconnect', () => process.exit());
process.send?.('ready');
