// A process of the benchmark of members. It answers each request of its parent with what it has handled.
import { type Deferred, deferred, sleep, systemRuntime } from '@quorate/runtime';
import { endWithParent } from '@quorate/testing/child';
import { OPEN } from './member-brokers.js';

/** A request of the parent. */
export type Request = 'join' | 'hang' | 'tell' | { readonly from: number; readonly count: number };
/** The number of messages that the process has handled, and their ids since it was last asked; after `hang`, the id of one in work. */
export interface Answer {
  readonly handled: number;
  readonly ids: readonly string[];
  /** The processor time that it has used, in microseconds. */
  readonly cpuUs: number;
}

const KEYS = 2_000;
const [name = '', url = ''] = process.argv.slice(2);
endWithParent();
const broker = await OPEN[name as keyof typeof OPEN](url);
let handled = 0;
const ids: string[] = [];
let hanging: Deferred<string> | undefined;

async function handle({ id }: { readonly id: string }): Promise<void> {
  if (hanging !== undefined) {
    hanging.resolve(id);
    await deferred().promise;
  }
  await sleep(systemRuntime, 5);
  handled++;
  ids.push(id);
}

async function serve(request: Request): Promise<void> {
  if (request === 'join')
    await broker.subscribe(['bench'], 'group', handle, {
      partitioned: true,
      concurrency: 4,
      maxInFlight: 256,
    });
  if (request === 'hang') ids.splice(0, Infinity, await (hanging = deferred()).promise);
  if (typeof request === 'object') {
    const fields = {
      topic: 'bench',
      payload: 'x'.repeat(180),
      headers: {},
      createdAt: 0,
      attempts: 0,
      partition: 0,
    };
    const messages = Array.from({ length: request.count }, (_, n) => request.from + n).map((seq) => ({
      ...fields,
      id: String(seq),
      key: `k${seq % KEYS}`,
      seq,
    }));
    const outcomes = await broker.publish(messages, new AbortController().signal);
    if (outcomes.some((one) => one !== 'published')) throw new Error('a message was not published');
  }
  const { user, system } = process.cpuUsage();
  process.send?.({ handled, ids: ids.splice(0), cpuUs: user + system } satisfies Answer);
}

process.on('message', (request: Request) => void serve(request));
