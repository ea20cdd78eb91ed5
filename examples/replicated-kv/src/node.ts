/*
 * One node of the store, until it is told to stop:
 *
 *   KV_SECRET=... node ... src/node.ts --id a --data /var/lib/kv --http 5101 --core raft \
 *     --nodes a=10.0.0.1:5201,b=10.0.0.2:5201,c=10.0.0.3:5201
 *
 * The nodes in --nodes found the cluster together. A node that comes later also gets --join, and waits until the leader adds it.
 */
import { parseArgs } from 'node:util';
import { createFileLog } from '@quorate/durable-log/file';
import { founding, joining, startNode } from '@quorate/replicated-log';
import { KvMachine } from '@quorate/replicated-log/kv';
import { systemRuntime } from '@quorate/runtime';
import { createTransport } from '@quorate/transport';
import { createApi } from './node/api.ts';
import { CORE_NAMES, coreOf, isCoreName } from './node/cores.ts';
import { isLinkName, LINK_NAMES, linkOf, needsBroker } from './node/links.ts';

/** A leader may wait five seconds for a successor, as when all nodes stop together. */
const CLOSE_WITHIN_MS = 10_000;

const {
  id,
  data,
  http: port,
  nodes: list,
  core,
  link,
  broker,
  host,
  join: isJoining,
} = parseArgs({
  options: {
    id: { type: 'string', default: '' },
    data: { type: 'string', default: '' },
    http: { type: 'string', default: '' },
    host: { type: 'string', default: '127.0.0.1' },
    nodes: { type: 'string', default: '' },
    join: { type: 'boolean', default: false },
    core: { type: 'string', default: 'raft' },
    link: { type: 'string', default: 'tcp' },
    broker: { type: 'string', default: '' },
  },
}).values;
const secret = process.env['KV_SECRET'] ?? '';
const nodes = new Map(list.split(',').map((part) => part.split('=', 2) as [string, string]));
if (!nodes.has(id))
  refuse(`--id must be one of the names in --nodes a=HOST:PORT,b=HOST:PORT,..., not ${JSON.stringify(id)}`);
if (data === '') refuse('--data DIRECTORY is missing: the node keeps its log there');
if (!/^\d+$/.test(port)) refuse(`--http must be the port of the HTTP API, not ${JSON.stringify(port)}`);
if (!isCoreName(core)) refuse(`--core must be one of ${CORE_NAMES.join(', ')}, not ${core}`);
if (!isLinkName(link)) refuse(`--link must be one of ${LINK_NAMES.join(', ')}, not ${link}`);
if (needsBroker(link) && broker === '') refuse(`--broker URL is missing: the address for --link ${link}`);
if (secret.length < 16)
  refuse('The variable KV_SECRET must have at least 16 characters, and be the same on all nodes');

const transport = createTransport(await linkOf(link, { self: id, nodes, secret, broker }));
const machine = new KvMachine();
const log = await startNode({
  ...coreOf(core, id, isJoining ? joining() : founding([...nodes.keys()])),
  transport,
  storage: createFileLog({ directory: data }),
  stateMachine: machine,
  snapshotEntries: 5_000,
});
const http = createApi(log, machine, 5_000);

let stopping = false;
const stop = (code: number): void => {
  if (stopping) return;
  stopping = true;
  systemRuntime.setTimer(CLOSE_WITHIN_MS, () => process.exit(1));
  void (async () => {
    await log.close();
    await http.close();
    await transport.close({ drainMs: 500 });
  })().then(
    () => process.exit(code),
    () => process.exit(1),
  );
};
process.on('SIGTERM', () => stop(0)).on('SIGINT', () => stop(0));
// The parent process is gone, however it ended.
process.on('disconnect', () => stop(0));
log.stopped.addEventListener('abort', () => {
  // A node whose disk failed must not go on as if nothing had happened.
  if (!stopping) console.error(log.stopped.reason);
  stop(1);
});

await transport.start();
await http.listen({ host, port: Number(port) });
// The parent process waits for this message.
process.send?.('ready');

function refuse(message: string): never {
  console.error(message);
  process.exit(2);
}
