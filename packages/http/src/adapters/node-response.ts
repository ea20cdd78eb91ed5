/** Sends a `Response` through a Node framework, so that its middleware and hooks still apply. */
import type { OutgoingHttpHeader } from 'node:http';
import { Readable, type Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { errorCode } from '@quorate/runtime';
import { MEBIBYTE } from '../body.js';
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

/** Sends `response`, and resolves when the framework has it. */
export async function send(response: Response, target: NodeResponse | FastifyReplyLike): Promise<void> {
  const body =
    response.body === null ? undefined : await bytesOrStream(response.body as ReadableStream<Uint8Array>);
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
  // A reply is a thenable, which resolves when it was sent.
  if (!('setHeader' in target)) await target.send(body as never);
  else if (body === undefined || Buffer.isBuffer(body)) target.end(body);
  else
    await pipeline(body, target as unknown as Writable).catch((error: unknown) => {
      // A client that has gone is no failure of the route.
      if (errorCode(error) !== 'ERR_STREAM_PREMATURE_CLOSE') throw error;
    });
}

/** A short body is sent whole, so that it has a length and hooks see its bytes. A long one flows at the pace of the client. */
async function bytesOrStream(body: ReadableStream<Uint8Array>): Promise<Buffer | Readable> {
  const reader = body.getReader();
  const chunks: Buffer[] = [];
  for (let size = 0; size <= MEBIBYTE;) {
    const next = await reader.read();
    if (next.done) return Buffer.concat(chunks);
    chunks.push(Buffer.from(next.value));
    size += next.value.length;
  }
  reader.releaseLock();
  const rest = Readable.fromWeb(body);
  rest.unshift(Buffer.concat(chunks));
  // An error before the framework listens must not end the process. The framework still finds the stream destroyed.
  return rest.on('error', () => undefined);
}
