/** The two forms in which web frameworks take a route. No framework is imported. */
import type { Answer } from './failure-answers.js';
import { checkContentType, readText } from './http.js';
import type { Body } from './signature.js';

/** A participant as a POST route. */
export interface ParticipantRoutes {
  /** For `node:http`, Express, Fastify and NestJS (pass `@Req()` and `@Res()`), with or without a body parser. */
  readonly handler: (
    request: {
      readonly headers: Readonly<Record<string, unknown>>;
      readonly body?: unknown;
      readonly readableEnded?: boolean;
    },
    response:
      | { status(code: number): { send(body: unknown): unknown } }
      | { writeHead(status: number, headers: Record<string, string>): { end(body: string): unknown } },
  ) => Promise<void>;
  /** For Hono (pass `c.req.raw`), Next.js, Bun and Deno. */
  readonly fetch: (request: Request) => Promise<Response>;
}

/** A request of any framework. A header that is missing is empty. */
export interface Incoming {
  readonly header: (name: string) => string;
  readonly read: () => Promise<Body>;
}

/** Makes the routes of the participant `name`. */
export function routesOf(name: string, answer: (request: Incoming) => Promise<Answer>): ParticipantRoutes {
  const incoming = (header: Incoming['header'], read: () => unknown): Incoming => ({
    header,
    async read() {
      checkContentType(header('content-type'));
      const body = await read();
      if (typeof body !== 'string' && !Buffer.isBuffer(body)) return { json: body };
      return { json: JSON.parse(String(body)) as unknown, text: String(body) };
    },
  });
  return {
    async handler(request, response) {
      const header = (key: string): string =>
        typeof request.headers[key] === 'string' ? request.headers[key] : '';
      const read = (): unknown =>
        request.readableEnded === false ? readText({ body: request, url: name }, 'CALL') : request.body;
      const { status, body } = await answer(incoming(header, read));
      // A middleware for time limits may have answered meanwhile.
      if ('headersSent' in response && response.headersSent === true) return;
      // Fastify's reply is a thenable that resolves when it is sent.
      if ('status' in response) await response.status(status).send(body);
      else response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body));
    },
    async fetch(request) {
      const { status, body } = await answer(
        incoming(
          (key) => request.headers.get(key) ?? '',
          () => readText(request, 'CALL'),
        ),
      );
      return Response.json(body, { status });
    },
  };
}
