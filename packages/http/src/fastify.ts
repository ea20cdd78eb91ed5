import { type Handler, type NodeRequest, type ParsedRequest, toRequest } from './adapters/node-request.js';
import { type FastifyReplyLike, send } from './adapters/node-response.js';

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
  return async (req, reply) => send(await handler(toRequest(req.raw, req), req), reply);
}

/** Stops Fastify from parsing bodies in one plugin, because the signature of a webhook covers the exact bytes. */
export function keepRawBodies(plugin: FastifyParsers): void {
  plugin.removeAllContentTypeParsers();
  plugin.addContentTypeParser('*', { parseAs: 'buffer' }, (_, body, done) => {
    done(null, body);
  });
}
