// @tier slow
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import type { Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Readable } from 'node:stream';
import { gzipSync } from 'node:zlib';
import { Controller, type NestApplicationOptions, Post, Req, Res } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { createInbox, inboxSchema } from '@quorate/outbox';
import { deferred, describeError, systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import express from 'express';
import { fastify } from 'fastify';
import { Webhook } from 'standardwebhooks';
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { expressHandler, recordBodies } from '../../src/express.js';
import { fastifyHandler, keepRawBodies } from '../../src/fastify.js';
import { createIdempotency, createWebhookSecret, receiveWebhooks } from '../../src/index.js';
import { type NestRequest, type NestResponse, respond } from '../../src/nestjs.js';
import { effects, openDatabase } from '../databases.js';

const COOKIES = ['a=1; Expires=Mon, 21 Oct 2030 07:28:00 GMT', 'b=2'];
const secret = createWebhookSecret();
const opened = await openDatabase('sqlite');
const { db } = opened;
await migrate(db, inboxSchema);
afterAll(() => opened[Symbol.asyncDispose]());

let answer: (request: Request) => Response | Promise<Response>;
const idempotency = createIdempotency({ db, maxRequestBytes: 1_000 });
const orders = (request: Request): Promise<Response> =>
  idempotency.run(request, { scope: 'ann' }, async (tx, copy) => {
    await tx.query(`insert into effect values ('order')`);
    return answer(copy);
  });
const webhooks = receiveWebhooks({
  db,
  secret,
  inbox: createInbox({ consumer: 'payments' }),
  handle: (tx) => tx.query(`insert into effect values ('payment')`),
});

beforeEach(async () => {
  for (const table of ['effect', 'inbox_seen', 'quorate_idempotency_key'])
    await db.query(`delete from ${table}`);
  answer = async (request) =>
    Response.json(await request.json(), { status: 201, headers: COOKIES.map((one) => ['set-cookie', one]) });
});

/** Each application has `/orders`, `/hooks`, and middleware that sets a cookie. */
const APPLICATIONS: Record<string, () => Promise<Server>> = {
  'Express without a parser': () => onExpress([]),
  'Express with a parser': () => onExpress([express.json()]),
  async Fastify() {
    const app = fastify();
    app.addHook('onRequest', (_, reply, done) => {
      void reply.header('set-cookie', 'session=1');
      done();
    });
    app.post('/orders', fastifyHandler(orders));
    app.post('/parsed-hooks', fastifyHandler(webhooks));
    await app.register((plugin, _, done) => {
      keepRawBodies(plugin);
      plugin.post('/hooks', fastifyHandler(webhooks));
      done();
    });
    await app.listen({ port: 0, host: '127.0.0.1' });
    return app.server;
  },
  async NestJS() {
    class Routes {
      orders(req: NestRequest, res: NestResponse): Promise<void> {
        return respond(req, res, orders);
      }
      hooks(req: NestRequest, res: NestResponse): Promise<void> {
        return respond(req, res, webhooks);
      }
    }
    for (const name of ['orders', 'hooks']) {
      Req()(Routes.prototype, name, 0);
      Res()(Routes.prototype, name, 1);
      Post(name)(Routes.prototype, name, Object.getOwnPropertyDescriptor(Routes.prototype, name) ?? {});
    }
    Controller()(Routes);
    const root = {
      module: class Root {
        readonly name = 'root';
      },
      controllers: [Routes],
    };
    const options: NestApplicationOptions = { rawBody: true, logger: false, abortOnError: false };
    const app = await NestFactory.create(root, options);
    app.use(session);
    return (await app.listen(0, '127.0.0.1')) as Server;
  },
};

const session: express.RequestHandler = (_, res, next) => {
  res.setHeader('set-cookie', 'session=1');
  next();
};

async function onExpress(parsers: express.RequestHandler[]): Promise<Server> {
  const app = express().use(session);
  app.post('/hooks', expressHandler(webhooks));
  app.post('/orders', ...parsers, expressHandler(orders));
  app.post('/parsed-hooks', express.json(), expressHandler(webhooks));
  // Like parsers of multipart forms, which keep the files out of the body.
  app.post(
    '/uploads',
    express.raw({ type: '*/*' }),
    (req, _, next) => {
      req.body = {};
      next();
    },
    expressHandler(orders),
  );
  app.use(((error, _, res, next) => {
    if (res.headersSent) next(error);
    else res.status(500).send(describeError(error));
  }) as express.ErrorRequestHandler);
  const server = app.listen(0, '127.0.0.1');
  await once(server, 'listening');
  return server;
}

describe.each(Object.entries(APPLICATIONS))('%s', (name, start) => {
  let server: Server;
  beforeAll(async () => {
    server = await start();
  });
  afterAll(() => {
    server.close().closeAllConnections();
  });
  const post = (
    path: string,
    body: string | Buffer | null,
    headers = {},
    signal?: AbortSignal,
  ): Promise<Response> =>
    fetch(`http://127.0.0.1:${String((server.address() as AddressInfo).port)}${path}`, {
      method: 'POST',
      body,
      headers: {
        ...(body !== null && { 'content-type': 'application/json' }),
        'idempotency-key': 'k',
        connection: 'close',
        ...headers,
      },
      signal: signal ?? null,
    });
  const hook = (path: string): Promise<Response> => {
    const [body, at] = ['{ "paid": 1.0 }', new Date(systemRuntime.now())];
    return post(path, body, {
      'webhook-id': 'm',
      'webhook-timestamp': String(Math.floor(at.getTime() / 1_000)),
      'webhook-signature': new Webhook(secret).sign('m', at, body),
    });
  };

  it('replays a response with all its cookies, and tells another request apart', async () => {
    for (const replayed of [null, 'true']) {
      const response = await post('/orders', '{"item":"lämp"}');
      expect([response.status, await response.json()]).toEqual([201, { item: 'lämp' }]);
      expect(response.headers.getSetCookie()).toEqual(['session=1', ...COOKIES]);
      expect(response.headers.get('idempotent-replayed')).toBe(replayed);
    }
    expect((await post('/orders', '{"item":"desk"}')).status).toBe(422);
    expect((await post('/orders?gift', '{"item":"lämp"}')).status).toBe(422);
    expect(await effects(db)).toEqual(['order']);
  });

  it('takes a request and a response without a body', async () => {
    answer = () => new Response(null, { status: 204 });
    expect([(await post('/orders', null)).status, (await post('/orders', null)).status]).toEqual([204, 204]);
    expect(await effects(db)).toEqual(['order']);
  });

  it('replays a compressed response, and one that fetch has unpacked', async () => {
    answer = () => new Response(gzipSync('packed'), { headers: { 'content-encoding': 'gzip' } });
    const fetched = await post('/orders', null);
    answer = () => fetched;
    for (const key of ['k', 'passed-on', 'passed-on'])
      expect(await (await post('/orders', null, { 'idempotency-key': key })).text()).toBe('packed');
  });

  it('passes on a refusal that fetch has unpacked', async () => {
    answer = () => new Response(gzipSync('no'), { status: 402, headers: { 'content-encoding': 'gzip' } });
    const fetched = await post('/orders', null);
    answer = () => fetched;
    expect(await (await post('/orders', null)).text()).toBe('no');
  });

  it('finishes a request whose client has gone, and has its response for the repeat', async () => {
    const [client, gone] = [new AbortController(), deferred()];
    server.once('request', (_, response) => response.once('close', gone.resolve));
    answer = async () => {
      client.abort();
      await gone.promise;
      return new Response('first');
    };
    await expect(post('/orders', '{}', {}, client.signal)).rejects.toThrow(/abort/);
    await expect.poll(async () => (await post('/orders', '{}')).text()).toBe('first');
    expect(await effects(db)).toEqual(['order']);
  });

  it('hands an error to the framework, after the rollback', async () => {
    answer = () => Promise.reject(new Error('sold out'));
    expect([(await post('/orders', '{}')).status, await effects(db)]).toEqual([500, []]);
  });

  it('answers 413 to a large body', async () => {
    const response = await post('/orders', JSON.stringify({ note: 'x'.repeat(5_000) }));
    expect([response.status, await response.json()]).toMatchObject([413, { code: 'REQUEST_TOO_LARGE' }]);
  });

  it('verifies a webhook on its exact bytes', async () => {
    expect([(await hook('/hooks')).status, (await hook('/hooks')).status]).toEqual([204, 204]);
    expect(await effects(db)).toEqual(['payment']);
  });

  if (name !== 'NestJS')
    it('verifies a webhook after a parser', async () => {
      expect((await hook('/parsed-hooks')).status).toBe(204);
    });

  it('shares its keys with release 4, which hashed a parsed body', async () => {
    const sent = '{ "n": 1.0 }';
    const hashed = name === 'Fastify' || name === 'Express with a parser' ? '{"n":1}' : sent;
    await post('/orders?b&a', sent);
    expect((await db.query('select fingerprint from quorate_idempotency_key')).rows).toEqual([
      { fingerprint: createHash('sha256').update(`["POST","/orders?b&a"]${hashed}`).digest('hex') },
    ]);
    await db.query(
      `update quorate_idempotency_key set response = '{"v":1,"status":202,"headers":[],"body":""}'`,
    );
    expect([(await post('/orders?b&a', sent)).status, (await post('/orders?b&a', '{}')).status]).toEqual([
      202, 422,
    ]);
  });

  it('streams a long response in order, and cancels it when the client goes', async () => {
    const cancelled = deferred();
    let chunks = 0;
    const endless = new ReadableStream({
      pull: (to) => to.enqueue(Buffer.alloc(100_000, chunks++)),
      cancel: () => cancelled.resolve(),
    });
    answer = () => new Response(endless, { status: 400 });
    let size = 0;
    for await (const chunk of (await post('/orders', null)).body ?? []) {
      expect(chunk[0]).toBe(Math.floor(size / 100_000));
      if ((size += (chunk as Uint8Array).length) > 2_000_000) break;
    }
    await cancelled.promise;
    expect(chunks).toBeLessThan(1_000);
  });

  if (name === 'Express with a parser') {
    it('takes a compressed request for the same as a plain one', async () => {
      await post('/orders', gzipSync('{"n":1}'), { 'content-encoding': 'gzip' });
      expect(await (await post('/orders', '{"n":1}')).json()).toEqual({ n: 1 });
    });

    it('does not compare uploads without their files', async () => {
      answer = () => new Response();
      const headers = { 'content-type': 'multipart/form-data; boundary=b' };
      expect((await post('/uploads', 'file', headers)).status).toBe(200);
      expect((await post('/uploads', 'other', headers)).status).toBe(422);
    });
  }
});

describe('a parsed request that passed no server of Node', () => {
  const headers = { 'idempotency-key': 'k', 'content-type': 'application/json' };
  const MISSING_LINE = /RAW_BODY_MISSING.*app\.use\(recordBodies\(\)\)/;

  async function outcomeOf(
    body: string,
    isRecorded: boolean,
    route = orders,
    { parsed = {}, type = 'application/json' } = {},
  ): Promise<unknown> {
    const req = Object.assign(Readable.from([Buffer.from(body)]), {
      method: 'POST',
      headers: { ...headers, 'content-type': type },
      body: parsed,
    });
    if (isRecorded) recordBodies()(req, undefined, () => undefined);
    await req.toArray();
    return new Promise((resolve, reject) => {
      const res = {
        statusCode: 0,
        getHeader: () => undefined,
        setHeader() {},
        end: () => resolve(res.statusCode),
      };
      expressHandler(route)(req, res, reject);
    });
  }

  it('names the missing line of set-up, and works with it', async () => {
    await expect(outcomeOf('{}', false, webhooks)).rejects.toThrow(MISSING_LINE);
    for (const unusable of [{ parsed: { n: 1n } }, { type: 'multipart/form-data; boundary=b' }])
      await expect(outcomeOf('{}', false, orders, unusable)).rejects.toThrow(MISSING_LINE);
    expect(await effects(db)).toEqual([]);
    expect([await outcomeOf('{}', true), await outcomeOf(' '.repeat(2_000_000), true)]).toEqual([201, 413]);
  });

  it.each([
    ['application/json', '{"n":1}', false],
    ['application/json', '{"n":1}', true],
    ['application/x-www-form-urlencoded', 'n=1', false],
  ])(
    'takes effect once without the line, and warns once: %s %s (first recorded: %s)',
    async (type, body, isFirstRecorded) => {
      const warnings: string[] = [];
      const note = ({ message }: Error): void => void warnings.push(message);
      process.on('warning', note);
      onTestFinished(() => void process.off('warning', note));
      const own = createIdempotency({ db });
      const route = (request: Request): Promise<Response> =>
        own.run(request, { scope: 'ann' }, async (tx) => {
          await tx.query(`insert into effect values ('order')`);
          return new Response(null, { status: 201 });
        });
      const send = (isRecorded: boolean, added: string): Promise<unknown> =>
        outcomeOf(body, isRecorded, route, { type, parsed: { n: 1, added } });

      for (const isRecorded of [isFirstRecorded, false, true])
        expect(await send(isRecorded, 'a default')).toBe(201);
      // With 422, the client might send the order again under a new key.
      await expect(send(false, 'another default')).rejects.toThrow(MISSING_LINE);
      expect(await effects(db)).toHaveLength(1);
      await expect.poll(() => warnings.filter((text) => MISSING_LINE.test(text))).toHaveLength(1);
    },
  );

  it.each([false, true])(
    'gives the parsed body to routes that compare no bytes (recorded: %s)',
    async (isRecorded) => {
      const bodies: unknown[] = [];
      const plain = async (request: Request): Promise<Response> => {
        bodies.push(await request.json());
        return new Response();
      };
      const own = (request: Request): Promise<Response> =>
        idempotency.run(request, { scope: 'ann', fingerprint: 'f' }, (_, copy) => plain(copy));
      for (const route of [plain, own])
        expect(await outcomeOf('{}'.padEnd(2_000_000), isRecorded, route)).toBe(200);
      expect(bodies).toEqual([{}, {}]);
    },
  );

  it('needs no set-up in the inject of Fastify', async () => {
    const app = fastify().post('/', fastifyHandler(orders));
    expect((await app.inject({ method: 'POST', url: '/', headers, payload: { n: 1 } })).json()).toEqual({
      n: 1,
    });
  });
});
