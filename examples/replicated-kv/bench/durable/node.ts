// One node of a key-value store, in its own process: TCP, a log in files, and the given protocol. Answers `put`.
import { createFileLog } from '@quorate/durable-log/file';
import { founding, startNode } from '@quorate/replicated-log';
import { createKvClient, KvMachine } from '@quorate/replicated-log/kv';
import { ByteReader } from '@quorate/runtime/bytes';
import { createTransport } from '@quorate/transport';
import { createTcpLink } from '@quorate/transport/tcp';
import { type CoreName, coreOf } from '../../src/node/cores.js';

/** Transport options that all processes of the store share. */
export const TCP = { clusterId: 'bench', auth: { secret: 'the secret of the benchmark' } } as const;

/** The only argument, JSON from the parent process. */
export interface NodeArguments {
  readonly core: CoreName;
  readonly id: string;
  readonly ports: Readonly<Record<string, number>>;
  readonly directory: string;
}

if (process.argv[1] === import.meta.filename) {
  const { core, id, ports, directory } = JSON.parse(process.argv[2] ?? '') as NodeArguments;
  const others = Object.entries(ports).filter(([peer]) => peer !== id);
  const link = createTcpLink({
    ...TCP,
    self: id,
    listen: { port: ports[id] ?? 0 },
    peers: Object.fromEntries(others.map(([peer, port]) => [peer, `127.0.0.1:${port}`])),
    acceptUnknown: true,
  });
  const transport = createTransport(link);
  const log = await startNode({
    ...coreOf(core, id, founding(Object.keys(ports))),
    transport,
    storage: createFileLog({ directory }),
    stateMachine: new KvMachine(),
  });
  const kv = createKvClient(log);
  transport.respond('put', async ({ body }) => {
    const reader = new ByteReader(body);
    await kv.put(reader.string(), reader.raw(reader.remaining));
    return new Uint8Array(1);
  });
  await transport.start();
  process.on('message', () => {
    process.send?.(log.status().leader ?? '');
  });
  process.on('disconnect', () => process.exit());
  log.stopped.addEventListener('abort', () => {
    throw log.stopped.reason;
  });
}
