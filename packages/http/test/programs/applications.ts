/** One route in each framework, bare or behind the framework's usual parsers and a validator that changes the body. */
import { once } from 'node:events';
import type { Server } from 'node:net';
import compress from '@fastify/compress';
import formbody from '@fastify/formbody';
import multipart from '@fastify/multipart';
import { serve } from '@hono/node-server';
import { Body, Controller, type INestApplication, Post, Req, Res } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import express from 'express';
import { fastify, type FastifyInstance } from 'fastify';
import { Hono } from 'hono';
import { validator } from 'hono/validator';
import { serve as serveInVersion1 } from 'hono-node-server-1';
import multer from 'multer';
import { z } from 'zod';
import { expressHandler, recordBodies } from '../../src/express.js';
import { fastifyHandler, keepRawBodies, recordBodies as recordingHook } from '../../src/fastify.js';
import { type NestRequest, type NestResponse, respond } from '../../src/nestjs.js';

type Route = (request: Request) => Promise<Response>;

/** Node's own server needs no set-up. */
const needsSetUp = 'Bun' in globalThis || 'Deno' in globalThis;
const HOST = '127.0.0.1';
let validations = 0;
const order = z.looseObject({
  stamp: z.number().default(() => validations++),
  cents: z.coerce.bigint().optional(),
});
const validate = (body: unknown): unknown =>
  typeof body === 'object' && body !== null && !Buffer.isBuffer(body)
    ? Object.assign(body, order.parse({ ...body }))
    : body;
const otherParsers = () => [express.text(), express.raw(), multer().any()];

async function listening(server: Server): Promise<Server> {
  if (!server.listening) await once(server, 'listening');
  return server;
}

function onExpress(route: Route, parses: boolean): Promise<Server> {
  const app = express();
  if (parses && needsSetUp) app.use(recordBodies());
  if (parses)
    app.use(express.json(), express.urlencoded(), ...otherParsers(), (req, _, next) => {
      validate(req.body);
      next();
    });
  return listening(app.post('/', expressHandler(route)).listen(0, HOST));
}

async function addPlugins(app: FastifyInstance): Promise<void> {
  await app.register(compress);
  await app.register(multipart, { attachFieldsToBody: 'keyValues' });
  app.addContentTypeParser('application/octet-stream', { parseAs: 'buffer' }, (_, body, done) =>
    done(null, body),
  );
}

async function onFastify(route: Route, parses: boolean): Promise<Server> {
  const app = fastify();
  if (needsSetUp) app.addHook('onRequest', recordingHook());
  if (parses) {
    await app.register(formbody);
    await addPlugins(app);
    app.addHook('preHandler', (req, _, done) => {
      validate(req.body);
      done();
    });
  } else keepRawBodies(app);
  await app.post('/', fastifyHandler(route)).listen({ port: 0, host: HOST });
  return app.server;
}

async function onNest(
  route: Route,
  parses: boolean,
  platform: 'express' | 'fastify',
  rawBody = false,
): Promise<Server> {
  class Routes {
    order(req: NestRequest, res: NestResponse): Promise<void> {
      return respond(req, res, route);
    }
  }
  Req()(Routes.prototype, 'order', 0);
  Res()(Routes.prototype, 'order', 1);
  Body({ transform: validate })(Routes.prototype, 'order', 2);
  Post()(Routes.prototype, 'order', Object.getOwnPropertyDescriptor(Routes.prototype, 'order') ?? {});
  Controller()(Routes);
  const root = {
    module: class Root {
      readonly name = 'root';
    },
    controllers: [Routes],
  };
  const adapter = platform === 'express' ? new ExpressAdapter() : new FastifyAdapter();
  const options = { bodyParser: parses, rawBody, logger: false, abortOnError: false };
  const app: INestApplication = await NestFactory.create(root, adapter, options as never);
  if (needsSetUp) app.use(recordBodies());
  if (platform === 'express' && parses) app.use(...otherParsers());
  if (platform === 'fastify' && parses) await addPlugins(app.getHttpAdapter().getInstance());
  if (platform === 'fastify' && !parses) keepRawBodies(app.getHttpAdapter().getInstance());
  await app.listen(0, HOST);
  return app.getHttpServer();
}

function onHono(route: Route, parses: boolean, version: 1 | 2): Promise<Server> {
  const app = new Hono<{ Variables: { sent: Request } }>();
  if (parses) {
    app.use((c, next) => {
      c.set('sent', c.req.raw.clone());
      return next();
    });
    // Hono does not decompress requests.
    app.use((c, next) =>
      c.req.header('content-encoding') === undefined ? validator('json', validate)(c, next) : next(),
    );
    app.use(validator('form', validate));
  }
  app.post('/', (c) => route(parses ? c.get('sent') : c.req.raw));
  return listening((version === 1 ? serveInVersion1 : serve)({ fetch: app.fetch, port: 0, hostname: HOST }));
}

/** Hono comes last, because its server replaces the globals `Request` and `Response`. */
export const APPLICATIONS: Record<string, (route: Route, parses: boolean) => Promise<Server>> = {
  Express: onExpress,
  Fastify: onFastify,
  'NestJS on Express': (route, parses) => onNest(route, parses, 'express'),
  'NestJS with rawBody': (route, parses) => onNest(route, parses, 'express', true),
  'NestJS on Fastify': (route, parses) => onNest(route, parses, 'fastify'),
  'Hono on its server 1': (route, parses) => onHono(route, parses, 1),
  'Hono on its server 2': (route, parses) => onHono(route, parses, 2),
};
