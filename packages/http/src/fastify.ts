import { type Handler, type ParsedRequest, toRequest } from './adapters/node-request.js';
import { type FastifyReplyLike, send } from './adapters/node-response.js';
import { type NodeRequest, record, recordServers } from './adapters/recording.js';

const CURE = 'add app.addHook("onRequest", recordBodies()) from @quorate/http/fastify';

/** The part of a Fastify instance that {@link keepRawBodies} uses. */
export interface FastifyParsers {
  removeAllContentTypeParsers(): unknown;
  addContentTypeParser(
    type: string,
    options: { parseAs: 'buffer' },
    parser: (request: unknown, body: Buffer, done: (error: null, body: Buffer) => void) => void,
  ): unknown;
}

/** Makes a route of Fastify from a handler that goes from `Request` to `Response`. Hooks and error handlers apply as usual. */
export function fastifyHandler<Req extends ParsedRequest & { readonly raw: NodeRequest }>(
  handler: Handler<Req>,
): (req: Req, reply: FastifyReplyLike) => Promise<void> {
  recordServers();
  return async (req, reply) => send(await handler(await toRequest(req.raw, req, CURE), req), reply);
}

/** Stops Fastify from parsing bodies in one plugin, so that its routes take bodies of any type. */
export function keepRawBodies(plugin: FastifyParsers): void {
  plugin.removeAllContentTypeParsers();
  plugin.addContentTypeParser('*', { parseAs: 'buffer' }, (_, body, done) => {
    done(null, body);
  });
}

/** A hook for `onRequest` that keeps the bytes which parsers read. Node's own HTTP/1 server does not need it. */
export function recordBodies(): (
  req: { readonly raw: NodeRequest },
  reply: unknown,
  done: () => void,
) => void {
  return ({ raw }, _, done) => {
    record(raw);
    done();
  };
}
