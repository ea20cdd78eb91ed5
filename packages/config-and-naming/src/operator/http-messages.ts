// Reading requests and writing streams, for `configHandler`.
import { once } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { InvalidOptionError } from '@quorate/runtime';
import { isBytes } from '@quorate/runtime/internal';
import { isObject } from '../core/rollout.js';

/** The most bytes of a request. */
const MAX_BODY = 1_048_576;

/** Ends a request with a status. */
export class Refusal extends Error {
  constructor(
    readonly status: number,
    readonly code: string,
    message: string,
  ) {
    super(message);
  }
}

/** The parts of a path, without a slash at its end. */
export function pathOf(url = '/'): readonly string[] {
  try {
    const { pathname } = new URL(url, 'http://host');
    return pathname.replace(/\/$/, '').split('/').slice(1).map(decodeURIComponent);
  } catch {
    throw new Refusal(400, 'BAD_REQUEST', 'the path cannot be read');
  }
}

/** The object in the body of a request, also if a parser such as `express.json()` has read it already. */
export async function bodyOf(request: IncomingMessage & { readonly body?: unknown }): Promise<object> {
  let body = request.readableEnded ? request.body : await bytesOf(request);
  if (body === undefined)
    throw new Refusal(
      400,
      'BAD_REQUEST',
      'a parser has already consumed the body; mount configHandler before it',
    );
  try {
    if (isBytes(body)) body = new TextDecoder('utf-8', { fatal: true }).decode(body);
    if (typeof body === 'string') body = JSON.parse(body);
  } catch {
    body = undefined;
  }
  if (!isObject(body)) throw new InvalidOptionError('body', undefined, 'an object of JSON, in UTF-8');
  return body;
}

async function bytesOf(request: IncomingMessage): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let size = 0;
  if (!(Number(request.headers['content-length']) > MAX_BODY)) {
    for await (const chunk of request.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
      size += chunk.length;
      if (size > MAX_BODY) break;
      chunks.push(chunk);
    }
    if (size <= MAX_BODY) return Buffer.concat(chunks);
  }
  // The rest is dropped as it comes: left unread, it would break the next request on this connection.
  request.resume();
  throw new Refusal(413, 'TOO_LARGE', `a body has at most ${String(MAX_BODY)} bytes`);
}

/** Writes one line of JSON, and waits for a slow reader. */
export async function writeLine(
  response: ServerResponse,
  value: unknown,
  signal: AbortSignal,
): Promise<void> {
  if (!response.write(`${JSON.stringify(value ?? null)}\n`)) await once(response, 'drain', { signal });
}
