// @tier slow
import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { createAdaptorServer } from '@hono/node-server';
import Database from 'better-sqlite3';
import express from 'express';
import fastify from 'fastify';
import {
  BranchRefused,
  defineParticipant,
  defineSaga,
  defineTcc,
  NonRetryableError,
  quorate,
  RetryAfterError,
  saga,
} from 'quorate';
import { memoryBackend } from 'quorate/distributed-lock/memory';
import { OutboxError } from 'quorate/outbox-and-event-sync';
import { setTracer, systemRuntime } from 'quorate/runtime';
import type { pgPoolOn } from 'quorate/sql/pg';
import {
  type AnyDefinition,
  participant,
  type ParticipantRoutes,
  type ServeOptions,
  twoPhaseMessage,
} from 'quorate/tcc-saga';
import { expect, expectTypeOf, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';

const contract = defineParticipant('stock', {
  input: z.object({ sku: z.string(), count: z.number().default(1) }),
  output: z.object({ shelf: z.string(), at: z.date() }),
});
interface Receipt {
  shelf: string;
  at: Date;
}
const [secret, newer] = ['the secret of last year', 'the secret of this year'];
const CALL = {
  gid: '1',
  branch: 'b',
  op: 'run',
  input: 'the whole order',
  outputs: { card: 'private' },
} as const;
const lamp = { sku: 'lamp' };

const MOUNTS = {
  'node:http': ({ handler }) => createServer((request, response) => void handler(request, response)),
  Express: ({ handler }) => createServer(express().post('/', handler)),
  'Express with a parser': ({ handler }) => createServer(express().post('/', express.json(), handler)),
  async Fastify({ handler }) {
    const app = fastify().post('/', handler);
    await app.ready();
    return app.server;
  },
  fetch: ({ fetch }) => createAdaptorServer({ fetch, overrideGlobalObjects: false }) as Server,
} satisfies Record<string, (routes: ParticipantRoutes) => Server | Promise<Server>>;

async function stockService(
  options: Partial<ServeOptions<{ sku: string; count: number }, Receipt, Receipt>> = {},
  mount: keyof typeof MOUNTS = 'node:http',
) {
  const errors: Error[] = [];
  const q = await quorate({
    db: new Database(':memory:'),
    lockBackend: memoryBackend(),
    onError: (error) => errors.push(error),
  });
  await q.db.query('create table reserved (shelf text)');
  const served = q.participant(contract, {
    secret,
    async run(tx, { input }) {
      expectTypeOf(input).toEqualTypeOf<{ sku: string; count: number }>();
      expectTypeOf(tx).toExtend<Parameters<typeof pgPoolOn>[0]>();
      const shelf = `${String(input.count)} ${input.sku}`;
      await tx.query('insert into reserved values (?)', [shelf]);
      if (input.sku === 'unicorn') throw new BranchRefused('sold out');
      return { shelf, at: new Date(input.sku === 'clock' ? NaN : 5) };
    },
    compensate: (tx, { output }) => tx.query('delete from reserved where shelf = ?', [output.shelf]),
    ...options,
  });
  const server = await MOUNTS[mount](served);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(async () => {
    server.close().closeAllConnections();
    await q.close();
  });
  const url = `http://127.0.0.1:${String((server.address() as AddressInfo).port)}/`;
  const end = async (definition: AnyDefinition, input: unknown) =>
    q.coordinator.wait((await q.coordinator.begin(q.coordinator.register(definition), { input })).id);
  const reserved = async () => (await q.db.query('select * from reserved')).rows.map(({ shelf }) => shelf);
  return { q, url, errors, served, end, reserved, stock: contract.at(url, { secret }) };
}

it.each(Object.keys(MOUNTS) as (keyof typeof MOUNTS)[])('serves signed calls through %s', async (mount) => {
  const { stock, url, reserved } = await stockService({}, mount);
  const step = stock.step({ sku: 'é' });
  await step.run(CALL);
  expect(await step.run(CALL)).toEqual({ shelf: '1 é', at: new Date(5) });
  await expect(contract.at(url, { secret: false }).step(lamp).run(CALL)).rejects.toThrow(
    '401: the call is not signed',
  );
  expect(await reserved()).toEqual(['1 é']);
  await step.compensate({ ...CALL, op: 'compensate' });
  expect(await reserved()).toEqual([]);
});

it('reserves every line, and gives the earlier ones back when one is refused', async () => {
  const { stock, end, reserved } = await stockService();
  const written = (name: string) =>
    defineSaga(name, async (s, lines: { sku: string }[]) => {
      expectTypeOf(await s.step('reserve', stock.each(lines))).toEqualTypeOf<Receipt[]>();
    });
  const declared = saga<{ sku: string }[]>('declared').step(
    'reserve',
    stock.each(({ input }) => input),
  );
  for (const definition of [written('refused'), declared]) {
    expect(await end(definition, [lamp, { sku: 'unicorn' }, lamp])).toMatchObject({ reason: 'refused' });
    expect(await reserved()).toEqual([]);
  }
  await end(written('completed'), [lamp, lamp, { sku: 'desk' }]);
  expect(await reserved()).toEqual(['1 lamp', '1 lamp', '1 desk']);
});

it('serves a branch of a TCC, whose confirm gets the result of its try', async () => {
  const confirmed: string[] = [];
  const { served, end } = await stockService({
    try: (_, { input }) => ({ shelf: input.sku, at: new Date(5) }),
    confirm: (_, { output }) => confirmed.push(output.shelf),
    cancel: () => undefined,
  });
  const stock = contract.via(served.perform);
  await end(
    defineTcc<string>({
      name: 'tcc',
      deadlineMs: 60_000,
      branches: { stock: stock.branch(({ input }) => ({ sku: input })) },
    }),
    'lamp',
  );
  expect(confirmed).toEqual(['lamp']);
});

it('sends only the input that the caller chose, as it was then', async () => {
  const line = { sku: 'lamp' };
  const step = contract.via((call) => Promise.reject(new Error(JSON.stringify(call)))).step(line);
  line.sku = 'desk';
  await expect(step.run(CALL)).rejects.toThrow('"input":{"sku":"lamp"},"outputs":{}');
});

it('refuses an input, and rolls back a result, that does not fit', async () => {
  const { stock, reserved } = await stockService();
  // @ts-expect-error the contract wants a string
  await expect(stock.step({ sku: 7 }).run(CALL)).rejects.toThrow('BRANCH_REFUSED: invalid input.sku');
  await expect(stock.step({ sku: 'clock' }).run({ ...CALL, gid: '2' })).rejects.toThrow(NonRetryableError);
  expect(await reserved()).toEqual([]);
});

it('rotates its secret from either end', async () => {
  for (const [serves, signs] of [
    [[secret, newer], newer],
    [newer, [secret, newer]],
  ]) {
    const { url } = await stockService({ secret: serves });
    expect(await contract.at(url, { secret: signs }).step(lamp).run(CALL)).toMatchObject({ shelf: '1 lamp' });
  }
});

it('takes a signature that is made as documented, and no other', async () => {
  const { url } = await stockService();
  const text = '{"branch":"b","gid":"1","input":{"sku":"lamp"},"op":"run"}';
  const statusOf = async ({ body = text, key = secret, name = 'stock', age = 0 }) => {
    const time = String(Math.floor(systemRuntime.now() / 1_000) - age);
    const signature = createHmac('sha256', key).update(`${time}.${name}.${text}`).digest('hex');
    const headers = { 'content-type': 'application/json', 'quorate-signature': `t=${time},v1=${signature}` };
    return (await fetch(url, { method: 'POST', headers, body })).status;
  };
  const changes = [
    {},
    { body: text.replace('lamp', 'desk') },
    { key: newer },
    { name: 'payment' },
    { age: 400 },
    { body: '{' },
  ];
  expect(await Promise.all(changes.map(statusOf))).toEqual([200, 401, 401, 401, 401, 400]);
});

it.each(Object.keys(MOUNTS) as (keyof typeof MOUNTS)[])(
  'takes only the bytes that were signed, through %s',
  async (mount) => {
    const { url, reserved } = await stockService({}, mount);
    const requests: RequestInit[] = [];
    const spy = vi.spyOn(globalThis, 'fetch').mockImplementation((_, init = {}) => {
      requests.push(init);
      return Promise.resolve(Response.json({}));
    });
    const step = contract.at(url, { secret }).step({ sku: 'lamp', count: 0, limit: null } as typeof lamp);
    await step.run({ ...CALL, caller: { id: CALL.gid, saga: 'order' } });
    await step.run(CALL);
    spy.mockRestore();
    const statusOf = async (request: RequestInit | undefined, from: string, to: string) =>
      (await fetch(url, { ...request, body: (request?.body as string).replace(from, to) })).status;
    const changes = [
      ['null', '1e999'],
      ['"count":0', '"count":-0'],
      ['"sku":"lamp","count":0', '"count":0,"sku":"lamp"'],
      [',"signsBytes":true', ''],
    ] as const;
    for (const [from, to] of changes) expect(await statusOf(requests[0], from, to)).toBe(401);
    expect(await statusOf(requests[1], 'null', '1e999')).toBe(401);
    expect(await reserved()).toEqual([]);
    expect(await statusOf(requests[0], '', '')).toBe(200);
  },
);

it('reports a wrong secret until a call has the right one, and ignores what is no call', async () => {
  const { q, url, errors, stock } = await stockService();
  await fetch(url, { method: 'POST', headers: { 'content-type': 'application/json' }, body: '{}' });
  expect(q.health().status).toBe('working');
  await expect(contract.at(url, { secret: newer }).step(lamp).run(CALL)).rejects.toThrow('401');
  expect([q.health().status, errors.map(String).join()]).toEqual([
    'degraded',
    expect.stringContaining('common secret'),
  ]);
  await stock.step(lamp).run(CALL);
  expect(q.health().status).toBe('working');
});

it('refuses a missing secret or operation at the start', async () => {
  const { q, url } = await stockService();
  const run = (): Receipt => ({ shelf: '', at: new Date(5) });
  for (const bad of [undefined, [], 'hunter2', [secret, '']]) {
    expect(() => q.participant(contract, { secret: bad, run, compensate: 'none' })).toThrow(
      /secret must(?!.*hunter2)/,
    );
    expect(() => contract.at(url, { secret: bad })).toThrow('secret must');
  }
  expect(() => q.participant(contract, { secret, run })).toThrow("compensate must be a function, or 'none'");
  expectTypeOf(participant<string>(q.db, { run: (tx, { input }) => tx.query(input) })).toBeFunction();
  expectTypeOf(twoPhaseMessage<string>('sent', { db: q.db, deliver: { run } })).toHaveProperty('send');
});

it.each([true, false])('reports a failure with its trace id (exposeErrors: %s)', async (exposeErrors) => {
  const traceId = 'ab'.repeat(16);
  onTestFinished(
    setTracer({
      span: (_, work) => work(),
      headers: () => ({ traceparent: `00-${traceId}-${'c'.repeat(16)}-01` }),
    }),
  );
  const { stock, q, errors } = await stockService({
    exposeErrors,
    run: function countShelves() {
      throw new Error('the scanner is broken');
    },
  });
  const { message, stack } = (await stock
    .step(lamp)
    .run(CALL)
    .catch((error: unknown) => error)) as Error;
  expect(message).toContain(`trace ${traceId}`);
  expect([message.includes('scanner'), stack?.includes('countShelves')]).toEqual([
    exposeErrors,
    exposeErrors,
  ]);
  expect(errors.map(String).join()).toMatch(/participant "stock".*scanner/);
  expect(q.health().status).toBe('degraded');
});

it('passes a RetryAfterError on to the caller', async () => {
  const later = new RetryAfterError(70, { usesAttempt: false });
  const { stock, q } = await stockService({ run: () => Promise.reject(later) });
  await expect(stock.step(lamp).run(CALL)).rejects.toMatchObject({ retryAfterMs: 70, usesAttempt: false });
  expect(q.health().status).toBe('working');
  expect(later).toBeInstanceOf(OutboxError);
});
