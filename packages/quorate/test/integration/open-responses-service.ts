// A service with one part that holds a response. On SIGTERM it follows the manual, and never calls `process.exit`.
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { MEMBERS, Target } from './open-responses-members.js';

const served = await MEMBERS[process.argv[2] ?? '']?.(new Target());
if (served === undefined) throw new Error('there is no such member');
const server = createServer(served.listener).listen(0, '127.0.0.1');
await once(server, 'listening');
const terminated = once(process, 'SIGTERM');
console.log(JSON.stringify({ ...served, port: (server.address() as AddressInfo).port }));

await terminated;
await served.beforeServer?.();
await once(server.close(), 'close');
await served.close();
