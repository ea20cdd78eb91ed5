// An endpoint that has asked for a pause. A later release must find its rest. The dialler makes a stream in memory.
import assert from 'node:assert/strict';
import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import type { Site } from '../site.js';
import type { Store } from '../store.js';

function dial(): Socket {
  const socket = new Duplex({
    read() {},
    write: () => socket.push('HTTP/1.1 429\r\nRetry-After: 600\r\n\r\n'),
  });
  queueMicrotask(() => socket.emit('connect'));
  return socket as unknown as Socket;
}

async function attempt(site: Site, usesAttempt: boolean): Promise<void> {
  const kit = await import('@quorate/http');
  const db = await site.database('sqlite', (await import('@quorate/outbox-and-event-sync')).outboxSchema);
  const prefix = db.quorateSchema === undefined ? '' : `${db.quorateSchema}_`;
  // The rest would be over by the time a later release reads it.
  await db.query(`update ${prefix}quorate_limit set state = json_replace(state,
    '$.rest.since', unixepoch() * 1000, '$.rest.until', unixepoch() * 1000 + 600000, '$.starts[0].until', 1e15)`);
  const { handle } = kit.sendWebhooks({
    db,
    dial,
    resolve: () => Promise.resolve(['11.0.0.1']),
    endpoint: () => ({ url: 'http://hooks.test/in', secret: kit.createWebhookSecret() }),
  });
  const message = { id: 'm', topic: 'webhook', key: 'm', payload: {}, headers: { endpoint: 'a' } };
  const sent = handle(
    { ...message, createdAt: 0, attempts: 0, partition: 0, seq: 1 },
    new AbortController().signal,
  );
  await assert.rejects(Promise.resolve(sent), { usesAttempt });
}

export const webhookEndpointStore: Store = {
  name: 'webhook-endpoints-sqlite',
  since: 5,
  write: (site) => attempt(site, true),
  read: (site) => attempt(site, false),
};
