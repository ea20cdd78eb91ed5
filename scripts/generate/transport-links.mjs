// The table of links in the README of @quorate/transport, generated from the capabilities that they state.
import { join } from 'node:path';
import { createBrokerLink, createMemoryNetwork } from '@quorate/transport';
import { createTcpLink } from '@quorate/transport/tcp';
import { createPortLink } from '@quorate/transport/worker';
import { writeTable } from './readme-table.mjs';

const self = 'a';
const clusterId = 'table';
const broker = { maxBytes: 2 ** 28, start: async () => {}, publish: () => {}, close: async () => {} };
const tcp = (auth) => createTcpLink({ self, clusterId, auth }).capabilities;
const overBus = createBrokerLink({ self, clusterId, bus: broker }).capabilities;
const links = {
  '`createMemoryNetwork()`, for tests': createMemoryNetwork().link(self).capabilities,
  '`createPortLink` of `/worker`': createPortLink({ self }).capabilities,
  '`createTcpLink` of `/tcp`': tcp({ secret: 'only for this table' }),
  '`createBrokerLink` over `/redis`, `/nats`, `/mqtt`, `/rabbitmq`': overBus,
  '`createBrokerLink` over `/websocket`, `/zeromq`': { ...overBus, identity: 'connection' },
};
const identities = {
  process: 'the same process',
  'shared-secret': 'a shared secret, or a certificate with `tls`',
  broker: 'the right to use the broker',
  connection: 'the right to connect',
};

await writeTable(
  join(import.meta.dirname, '../../packages/transport/README.md'),
  'links',
  ['link', 'largest message by default', 'order', 'a peer is lost', 'a name is proved by'],
  Object.entries(links).map(([name, { maxPayload, ordering, peerEvents, identity }]) => [
    name,
    `${maxPayload.toLocaleString('en')} bytes`,
    ordering === 'none' ? 'none' : 'kept within a session',
    peerEvents === 'heartbeat' ? 'when it misses three heartbeats' : 'when its connection ends',
    identities[identity],
  ]),
);
