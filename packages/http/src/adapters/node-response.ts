/** Sends a `Response` through a Node framework, so that its middleware and hooks still apply. */
import type { OutgoingHttpHeader } from 'node:http';
import { lastingHeaders } from '../transfer-headers.js';

/** A response of Express or `node:http`. */
export interface NodeResponse {
  statusCode: number;
  getHeader(name: string): OutgoingHttpHeader | undefined;
  setHeader(name: string, value: string | string[]): unknown;
  end(body?: Uint8Array): unknown;
}

/** A reply of Fastify. */
export interface FastifyReplyLike {
  statusCode: number;
  getHeader(name: string): OutgoingHttpHeader | undefined;
  removeHeader(name: string): unknown;
  header(name: string, value: string | string[]): unknown;
  send(body?: never): unknown;
}

/** These add to what middleware has set, such as a session's cookie. Other headers replace it. */
const LISTS = ['set-cookie', 'vary'];

/** Sends `response` whole, and resolves when the framework has it. */
export async function send(response: Response, target: NodeResponse | FastifyReplyLike): Promise<void> {
  const body = response.body === null ? undefined : Buffer.from(await response.arrayBuffer());
  target.statusCode = response.status;
  for (const [name, own] of response.url === '' ? response.headers : lastingHeaders(response)) {
    const earlier = LISTS.includes(name) ? target.getHeader(name) : undefined;
    const value = earlier === undefined ? own : [earlier, own].flat().map(String);
    if ('setHeader' in target) target.setHeader(name, value);
    else {
      target.removeHeader(name);
      target.header(name, value);
    }
  }
  if ('setHeader' in target) target.end(body);
  // A reply is a thenable, which resolves when it was sent.
  else await target.send(body as never);
}
