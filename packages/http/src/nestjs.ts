import { type NodeRequest, type ParsedRequest, toRequest } from './adapters/node-request.js';
import { type FastifyReplyLike, type NodeResponse, send } from './adapters/node-response.js';

/** The value of `@Req()`, on Express or Fastify. */
export type NestRequest = ParsedRequest & (NodeRequest | { readonly raw: NodeRequest });

/** The value of `@Res()`, on Express or Fastify. */
export type NestResponse = NodeResponse | FastifyReplyLike;

/**
 * Answers in a NestJS controller with a handler that goes from `Request` to `Response`. Return its promise, so that errors reach
 * the exception filters. Webhooks need `NestFactory.create(AppModule, { rawBody: true })`.
 */
export async function respond(
  req: NestRequest,
  res: NestResponse,
  handler: (request: Request) => Response | PromiseLike<Response>,
): Promise<void> {
  await send(await handler(toRequest('raw' in req ? req.raw : req, req)), res);
}
