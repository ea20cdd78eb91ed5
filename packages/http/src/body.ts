/** Reads the bodies of requests and responses, up to a limit. */
import { abortable, integerOption, InvalidOptionError, QuorateError } from '@quorate/runtime';
import { refusal } from './refusal.js';

/** Marks a request whose body an adapter wrote anew, from what a framework had parsed. */
export const REWRITTEN = Symbol.for('@quorate/http#rewritten');

const MEBIBYTE = 1_048_576;

/** Checks a limit on the size of a body, which is 1 MiB by default. */
export function sizeOption(option: string, bytes = MEBIBYTE): number {
  return integerOption(option, bytes, { max: 256 * MEBIBYTE });
}

/** Checks that this is a `Request` of the Fetch standard, of whichever implementation. */
export function requestOption(request: Request): Request {
  if (typeof (request as Partial<Request> | undefined)?.headers?.get !== 'function')
    throw new InvalidOptionError(
      'request',
      `some ${typeof request}`,
      'a Request of the Fetch standard: use the adapter of @quorate/http/express, /fastify or /nestjs',
    );
  return request;
}

/** The bytes of a body, or undefined if there are more than `maxBytes`. */
export async function readBody(
  { body }: Request | Response,
  maxBytes: number,
  signal?: AbortSignal,
): Promise<Buffer | undefined> {
  if (body === null) return Buffer.alloc(0);
  const reader = (body as ReadableStream<Uint8Array>).getReader();
  const chunks: Buffer[] = [];
  try {
    for (let size = 0; size <= maxBytes;) {
      const next = await abortable(reader.read(), signal);
      if (next.done) return Buffer.concat(chunks);
      // A copy, because the source may fill the same memory again.
      const chunk = Buffer.from(next.value);
      chunks.push(chunk);
      size += chunk.length;
    }
    return undefined;
  } finally {
    reader.cancel().catch(() => undefined);
  }
}

/** The bytes of a request, or the answer to one that is too large. */
export async function readRequest(request: Request, maxBytes: number): Promise<Buffer | Response> {
  if (request.bodyUsed) throw rawBodyMissing();
  return (
    (await readBody(request, maxBytes)) ??
    refusal('REQUEST_TOO_LARGE', `the body of the request has more than ${String(maxBytes)} bytes`, 413)
  );
}

/** The error for a body that somebody else has read. */
export function rawBodyMissing(): QuorateError {
  return new QuorateError(
    'RAW_BODY_MISSING',
    'the body of the request was read before, and its bytes are gone. For webhooks, mount the route before express.json(), ' +
      'call keepRawBodies in Fastify, or set rawBody in NestJS. For an Idempotency-Key, you can pass a fingerprint instead',
  );
}
