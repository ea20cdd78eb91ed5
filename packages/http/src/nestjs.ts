import { type ParsedRequest, toRequest } from './adapters/node-request.js';
import { type FastifyReplyLike, type NodeResponse, send } from './adapters/node-response.js';
import { type NodeRequest, recordServers } from './adapters/recording.js';

export { recordBodies } from './express.js';

const CURE = 'add app.use(recordBodies()) from @quorate/http/nestjs after NestFactory.create';

// The first call of `respond` would be too late: its request has been parsed by then.
recordServers();

/** The value of `@Req()`, on Express or Fastify. */
export type NestRequest = ParsedRequest & (NodeRequest | { readonly raw: NodeRequest });

/** The value of `@Res()`, on Express or Fastify. */
export type NestResponse = NodeResponse | FastifyReplyLike;

/**
 * Answers in a NestJS controller with a handler that goes from `Request` to `Response`. Return its promise, so that errors reach
 * the exception filters.
 */
export async function respond(
  req: NestRequest,
  res: NestResponse,
  handler: (request: Request) => Response | PromiseLike<Response>,
): Promise<void> {
  await send(await handler(await toRequest('raw' in req ? req.raw : req, req, CURE)), res);
}
