/** Background tasks on each library: one process begins and cancels them, and another runs them. */
import { defineTask, quorate, taskClient } from 'quorate';
import type { Site } from './contract.js';

/** What a library gets from the process around it. */
export interface TaskSite extends Pick<Site, 'url' | 'pool' | 'load' | 'fail'> {
  readonly redisUrl: string;
  /** The body of the task that runs until it is cancelled, or `undefined` in the process that runs no tasks. */
  readonly endless: ((signal: AbortSignal) => Promise<void>) | undefined;
}

/** The calls of the process that runs no tasks. */
export interface Tasks {
  /** Begins a task that returns its id, and resolves with that result. */
  echo(id: string): Promise<unknown>;
  beginEndless(id: string): Promise<unknown>;
  cancel(id: string): Promise<unknown>;
}

export async function startQuorateTasks({ pool, endless, fail }: TaskSite): Promise<Tasks> {
  const echo = defineTask('echo', (id: string) => id);
  const long = defineTask('endless', (_: null, { signal }) => endless?.(signal));
  const options = { db: pool, schema: 'quorate', onError: fail, sagas: [echo, long] };
  const { coordinator } = await quorate({ ...options, start: endless !== undefined });
  const [echoes, longs] = [taskClient(coordinator, echo), taskClient(coordinator, long)];
  return {
    echo: (id) => echoes.begin({ id, input: id }).then(() => echoes.result(id)),
    beginEndless: (id) => longs.begin({ id, input: null }),
    cancel: (id) => longs.cancel(id),
  };
}

type Call<Result = unknown> = (...args: unknown[]) => Promise<Result>;

interface DbosModule {
  readonly DBOS: Record<'launch' | 'registerQueue' | 'runStep', Call> & {
    readonly stepStatus: { readonly cancelSignal: AbortSignal };
    setConfig(config: object): void;
    registerWorkflow(workflow: Call, options: { name: string }): unknown;
  };
  readonly DBOSClient: {
    readonly create: Call<{ enqueue: Call<{ getResult: Call }>; cancelWorkflow: Call }>;
  };
}

export async function startDbosTasks({ url, load, endless }: TaskSite): Promise<Tasks> {
  const { DBOS, DBOSClient } = load('@dbos-inc/dbos-sdk') as DbosModule;
  if (endless !== undefined) {
    DBOS.registerWorkflow((id) => Promise.resolve(id), { name: 'echo' });
    const step = (): Promise<void> => endless(DBOS.stepStatus.cancelSignal);
    DBOS.registerWorkflow(() => DBOS.runStep(step, { name: 'wait' }), { name: 'endless' });
    DBOS.setConfig({ name: 'tasks', systemDatabaseUrl: url, logLevel: 'error', runAdminServer: false });
    await DBOS.launch();
    await DBOS.registerQueue('tasks');
  }
  const client = await DBOSClient.create({ systemDatabaseUrl: url });
  const begin = (workflowName: string, id: string): Promise<{ getResult: Call }> =>
    client.enqueue({ queueName: 'tasks', workflowName, workflowID: id }, id);
  return {
    echo: async (id) => (await begin('echo', id)).getResult(),
    beginEndless: (id) => begin('endless', id),
    cancel: (id) => client.cancelWorkflow(id),
  };
}

type Processor = (
  job: { readonly name: string; readonly id: string },
  token: string,
  signal: AbortSignal,
) => unknown;

interface BullModule {
  readonly Queue: new (name: string, options: object) => { add: Call<{ waitUntilFinished: Call }> };
  readonly QueueEvents: new (name: string, options: object) => { waitUntilReady: Call };
  readonly Worker: new (name: string, run: Processor, options: object) => { cancelJob(id: string): boolean };
}

interface RedisModule {
  readonly Redis: new (url: string) => Record<'publish' | 'subscribe', Call> & {
    on(event: 'message', listener: (channel: string, id: string) => void): void;
  };
}

/** BullMQ cancels a job only in the process that runs it, so a channel of Redis brings the id there. */
export async function startBullTasks({ redisUrl, load, endless }: TaskSite): Promise<Tasks> {
  const { Queue, QueueEvents, Worker } = load('bullmq') as BullModule;
  const redis = new (load('ioredis') as RedisModule).Redis(redisUrl);
  const { hostname: host, port } = new URL(redisUrl);
  const options = { connection: { host, port: Number(port) } };
  if (endless !== undefined) {
    const run: Processor = ({ name, id }, _, signal) => (name === 'echo' ? id : endless(signal));
    const worker = new Worker('tasks', run, options);
    redis.on('message', (_, id) => worker.cancelJob(id));
    await redis.subscribe('cancel');
  }
  const [queue, events] = [new Queue('tasks', options), new QueueEvents('tasks', options)];
  await events.waitUntilReady();
  return {
    echo: async (jobId) => (await queue.add('echo', {}, { jobId })).waitUntilFinished(events),
    beginEndless: (jobId) => queue.add('endless', {}, { jobId }),
    cancel: (id) => redis.publish('cancel', id),
  };
}
