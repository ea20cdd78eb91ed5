// @tier night
import { buffer } from 'node:stream/consumers';
import { createWebhookSecret, receiveWebhooks, sendWebhooks } from 'quorate/http';
import { expect, it } from 'vitest';
import { listen } from './harness/configuration.js';
import { ledgerIn } from './harness/ledger.js';
import { procedure } from './harness/page.js';
import { database, replica } from './harness/servers.js';
import { traffic, until } from './harness/traffic.js';

procedure('docs/http/receiving-webhooks.md#replace-a-secret');
procedure('docs/http/sending-webhooks.md#replace-an-endpoints-secret');
const [OLD, NEW] = [createWebhookSecret(), createWebhookSecret()];

it.each([
  ['receiver', 'sender'],
  ['sender', 'receiver'],
])('no webhook is refused if the %s has both secrets while the %s changes', async (both, other) => {
  const customerUrl = await database();
  const ledger = await ledgerIn(customerUrl);
  const { q } = await replica(customerUrl, { schema: 'quorate' });
  const secrets = { sender: [OLD], receiver: [OLD] };
  const refusals: string[] = [];
  async function answer(request, response) {
    const receive = receiveWebhooks({
      db: q.db,
      inbox: q.inbox('payments'),
      secret: secrets.receiver,
      // Webhooks overtake each other, so each has a key of its own.
      handle: (tx, { payload: { n } }) => ledger.record(tx, { key: String(n), n }),
      onError: (error) => refusals.push(error.cause.code),
    });
    const body = await buffer(request);
    const { status } = await receive(new Request(url, { method: 'POST', headers: request.headers, body }));
    response.writeHead(status).end();
  }
  const { url } = await listen((request, response) => void answer(request, response));
  const webhook = sendWebhooks({ endpoint: () => ({ url, secret: secrets.sender }), allow: ['127.0.0.1'] });
  const sender = await replica(await database(), { schema: 'quorate', events: { webhook } });
  const requests = traffic(
    (n) => sender.publish({ topic: 'webhook', headers: { endpoint: 'shop' }, payload: { n } }),
    { everyMs: 100 },
  );
  /** Gives one end other secrets, and waits until the webhooks that were published around that time have arrived. */
  async function change(end, list) {
    secrets[end] = list;
    await requests.more(8);
    await ledger.expectClean([...requests.accepted]);
  }

  await change(other, [OLD]);
  await change(both, [NEW, OLD]);
  await change(other, [NEW]);
  await change(both, [NEW]);
  expect([refusals, sender.errors]).toEqual([[], []]);

  // Mishap: the other end is rolled back after the old secret was dropped. Both ends report it.
  secrets[other] = [OLD];
  await until('the receiver reports', () => refusals.includes('WEBHOOK_SIGNATURE_INVALID'));
  await until('the sender reports', () =>
    sender.errors.some(({ cause }) => cause.code === 'WEBHOOK_REJECTED'),
  );
  secrets[both] = [NEW, OLD];
  await requests.more(8);

  await requests.stop();
  await ledger.expectClean(requests.accepted);
  expect(requests.failed).toEqual([]);
});
