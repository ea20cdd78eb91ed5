import { type Handler, type NodeRequest, type ParsedRequest, toRequest } from './adapters/node-request.js';
import { type NodeResponse, send } from './adapters/node-response.js';

/**
 * Makes a route of Express from a handler that goes from `Request` to `Response`. It works before and after a body parser, and
 * errors go to the error handlers of Express.
 */
export function expressHandler<Req extends NodeRequest & ParsedRequest>(
  handler: Handler<Req>,
): (req: Req, res: NodeResponse, next: (error: unknown) => void) => void {
  return (req, res, next) => {
    const respond = async (): Promise<void> => send(await handler(toRequest(req, req), req), res);
    respond().catch(next);
  };
}
