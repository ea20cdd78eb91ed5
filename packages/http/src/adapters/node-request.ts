/** Turns the request of a Node framework into a `Request`, whatever has happened to its body. */
import type { IncomingHttpHeaders } from 'node:http';
import type { Readable } from 'node:stream';
import { rawBodyMissing, REWRITTEN } from '../body.js';

/** A request of `node:http` or `node:http2`. */
export interface NodeRequest extends Readable {
  readonly method?: string | undefined;
  readonly url?: string | undefined;
  readonly headers: IncomingHttpHeaders;
}

/** The members that frameworks add to a request. */
export interface ParsedRequest {
  readonly originalUrl?: string | undefined;
  readonly protocol?: string | undefined;
  readonly body?: unknown;
  readonly rawBody?: unknown;
}

/** Answers a request. It also gets the framework's own request, with the user, the parameters and the parsed body. */
export type Handler<Native> = (request: Request, native: Native) => Response | PromiseLike<Response>;

/** The `Request` for `raw`. It has no signal: a request goes on when its client disconnects, so that a repeat finds the answer. */
export function toRequest(raw: NodeRequest, parsed: ParsedRequest): Request {
  const { method = 'GET' } = raw;
  const headers = new Headers();
  for (const [name, values = []] of Object.entries(raw.headers))
    if (!name.startsWith(':')) for (const value of [values].flat()) headers.append(name, value);
  const url = urlOf(raw, parsed);
  if (method === 'GET' || method === 'HEAD') return new Request(url, { method, headers });

  const withBody = (chunks: AsyncIterator<Uint8Array> | Iterator<Uint8Array>): Request =>
    new Request(url, { method, headers, body: streamOf(chunks), duplex: 'half' });
  if (!raw.readableDidRead && !raw.readableEnded) return withBody(unread(raw));

  // The parser has unpacked the body.
  headers.delete('content-encoding');
  headers.delete('content-length');
  const kept = raw.readableDidRead ? (parsed.rawBody ?? parsed.body) : '';
  if (typeof kept === 'string' || kept instanceof Uint8Array) return withBody([Buffer.from(kept)].values());

  // Parsers of multipart forms keep the files elsewhere, so their result does not stand for the request.
  const isWhole = kept !== undefined && !/^multipart\//i.test(headers.get('content-type') ?? '');
  if (isWhole) headers.set('content-type', 'application/json');
  return Object.assign(withBody(rewritten(isWhole ? kept : undefined)), { [REWRITTEN]: true });
}

function urlOf(raw: NodeRequest, { originalUrl = raw.url ?? '/', protocol }: ParsedRequest): string {
  const given = `${protocol === 'https' ? protocol : 'http'}://${String(raw.headers.host ?? raw.headers[':authority'])}`;
  // Only the origin, so that a Host header cannot change the path.
  const origin = URL.canParse(given) ? new URL(given).origin : 'http://localhost';
  // A request to a proxy names its origin too.
  return `${origin}/${originalUrl.replace(/^(?:https?:\/\/[^/?]*)?\/?/i, '')}`;
}

/** Reads nothing until it is asked to. */
function streamOf(chunks: AsyncIterator<Uint8Array> | Iterator<Uint8Array>): ReadableStream<Uint8Array> {
  return new ReadableStream<Uint8Array>(
    {
      async pull(controller) {
        const next = await chunks.next();
        if (next.done === true) controller.close();
        else controller.enqueue(next.value);
      },
      async cancel() {
        await chunks.return?.();
      },
    },
    { highWaterMark: 0 },
  );
}

/** If the reader gives up, the rest is discarded and the connection stays open for the answer. */
async function* unread(raw: Readable): AsyncGenerator<Uint8Array> {
  try {
    yield* raw.iterator({ destroyOnReturn: false }) as AsyncIterable<Uint8Array>;
  } finally {
    raw.resume();
  }
}

function* rewritten(body: unknown): Generator<Uint8Array> {
  if (body === undefined) throw rawBodyMissing();
  yield Buffer.from(JSON.stringify(body));
}
