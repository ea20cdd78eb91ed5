import { createInbox, createOutbox, inboxSchema, outboxSchema } from '@quorate/outbox';
import { systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { Webhook } from 'standardwebhooks';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { createWebhookSecret, receiveWebhooks, type ReceiveWebhooksOptions } from '../src/index.js';
import { effects, openDatabase, type TestDatabase } from './databases.js';

const NOW_MS = 1_800_000_000_000;
const BODY = '{ "type": "paid",\n"note": "Zoë 🧾" }';
const [secret, older, foreign] = [createWebhookSecret(), createWebhookSecret(), createWebhookSecret()];

let opened: TestDatabase;
beforeEach(async () => {
  opened = await openDatabase('sqlite');
  await migrate(opened.db, inboxSchema);
});
afterEach(() => opened[Symbol.asyncDispose]());

function receiver(
  options: Partial<ReceiveWebhooksOptions> = { secret },
): (request: Request) => Promise<Response> {
  return receiveWebhooks({
    db: opened.db,
    inbox: createInbox({ consumer: 'payments' }),
    runtime: { ...systemRuntime, now: () => NOW_MS },
    handle: (tx, { id }) => tx.query('insert into effect values (?)', [id]),
    onError: () => undefined,
    ...options,
  });
}

/** A delivery that the reference library has signed. */
function delivery({
  id = 'msg_1',
  by = [secret],
  offsetMs = 0,
  signed = BODY,
  body = signed,
  headers = {},
}: {
  id?: string;
  by?: string[];
  offsetMs?: number;
  signed?: string;
  body?: string;
  headers?: Record<string, string>;
} = {}): Request {
  const at = new Date(NOW_MS + offsetMs);
  return new Request('http://shop.test/hooks', {
    method: 'POST',
    body,
    headers: {
      'webhook-id': id,
      'webhook-timestamp': String(at.getTime() / 1_000),
      'webhook-signature': ['v1a,other', ...by.map((one) => new Webhook(one).sign(id, at, signed))].join(' '),
      ...headers,
    },
  });
}

it('turns a webhook into one event, however often it is delivered', async () => {
  await migrate(opened.db, outboxSchema);
  const outbox = createOutbox();
  const receive = receiver({
    secret,
    handle: (tx, { payload }) => outbox.publish(tx, { topic: 'paid', payload }),
  });
  const responses = await Promise.all([0, 0, 1_000].map((offsetMs) => receive(delivery({ offsetMs }))));
  expect(responses.map(({ status }) => status)).toEqual([204, 204, 204]);
  const { rows } = await opened.db.query<{ payload: string }>('select payload from outbox_message');
  expect(rows.map(({ payload }) => JSON.parse(payload) as unknown)).toEqual([JSON.parse(BODY)]);
});

it('takes a webhook again whose handler has failed', async () => {
  const failing = receiver({
    secret,
    handle: (tx) => tx.query(`insert into effect values ('half'); select nothing`),
  });
  await expect(failing(delivery())).rejects.toThrow(/nothing/);
  await receiver()(delivery());
  expect(await effects(opened.db)).toEqual(['msg_1']);
});

it('accepts either secret while one replaces the other, times within the tolerance, and bodies that are no JSON', async () => {
  const receive = receiver({ secret: [secret, older] });
  await receive(delivery({ id: 'a', by: [older], offsetMs: -300_000 }));
  await receive(delivery({ id: 'b', by: [foreign, secret], offsetMs: 300_000 }));
  await receive(delivery({ id: 'c', signed: 'a=1' }));
  expect(await effects(opened.db)).toEqual(['a', 'b', 'c']);
});

it.each([
  [{ by: [foreign] }, 401, 'WEBHOOK_SIGNATURE_INVALID'],
  [{ by: [] }, 401, 'WEBHOOK_SIGNATURE_INVALID'],
  [{ body: JSON.stringify(JSON.parse(BODY)) }, 401, 'WEBHOOK_SIGNATURE_INVALID'],
  [{ headers: { 'webhook-id': 'msg_2' } }, 401, 'WEBHOOK_SIGNATURE_INVALID'],
  [
    { offsetMs: -600_000, headers: { 'webhook-timestamp': String(NOW_MS / 1_000) } },
    401,
    'WEBHOOK_SIGNATURE_INVALID',
  ],
  [{ offsetMs: -301_000 }, 401, 'WEBHOOK_EXPIRED'],
  [{ offsetMs: 301_000 }, 401, 'WEBHOOK_EXPIRED'],
  [{ headers: { 'webhook-timestamp': 'NaN' } }, 400, 'WEBHOOK_HEADERS_INVALID'],
  [{ headers: { 'webhook-signature': '' } }, 400, 'WEBHOOK_HEADERS_INVALID'],
  [{ id: 'x'.repeat(256) }, 400, 'WEBHOOK_HEADERS_INVALID'],
  [{ body: 'x'.repeat(1_048_577) }, 413, 'REQUEST_TOO_LARGE'],
])('refuses a webhook that is forged, old or malformed (%#)', async (change, status, code) => {
  const response = await receiver()(delivery(change));
  expect(await response.json()).toMatchObject({ status, code });
  expect([response.status, await effects(opened.db)]).toEqual([status, []]);
});

it('takes a verifier for other senders, and reports why it refuses', async () => {
  const errors: string[] = [];
  const receive = receiver({
    onError: ({ message }) => errors.push(message),
    verify(body, headers) {
      if (headers.get('x-signature') !== String(body.length)) throw new Error('no match');
      return { id: 'evt_1', payload: null };
    },
  });
  const statuses = [];
  for (const signature of ['1', '3', '3'])
    statuses.push((await receive(delivery({ body: 'abc', headers: { 'x-signature': signature } }))).status);
  expect([statuses, await effects(opened.db)]).toEqual([[401, 204, 204], ['evt_1']]);
  expect(errors).toEqual([expect.stringContaining('no match')]);
  await expect(receiver({ verify: () => false as never })(delivery())).rejects.toThrow(/the id of a webhook/);
});

it.each([undefined, '', [], 'whsec_', 'whsec_hidden', 'whpk_hiddenhiddenhiddenhiddenhidden'])(
  'refuses the secret %o without showing it',
  (given) => {
    expect(() => receiver({ secret: given as string })).toThrow(/^INVALID_OPTION(?!.*hidden)/);
  },
);

it('refuses a signature that is borrowed by moving the start of the body into the id', async () => {
  const seconds = String(NOW_MS / 1_000);
  const headers = { 'webhook-id': `msg_1.${seconds}.name` };
  const response = await receiver()(delivery({ signed: `name.${seconds}.rest`, body: 'rest', headers }));
  expect([response.status, await effects(opened.db)]).toEqual([400, []]);
});

it('reports wrong signatures once a minute, with a count', async () => {
  const errors: string[] = [];
  let nowMs = 0;
  const runtime = { ...systemRuntime, monotonic: () => nowMs };
  const receive = receiver({ secret, runtime, onError: ({ message }) => errors.push(message) });
  for (nowMs of [0, 1, 59_999, 60_000]) await receive(delivery({ by: [foreign] }));
  expect(errors).toEqual([
    expect.stringContaining('refused: WEBHOOK_SIGNATURE_INVALID'),
    expect.stringContaining('and 2 more'),
  ]);
});
