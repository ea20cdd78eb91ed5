/** Sends a table of requests through every application, and prints what came of each. The argument is a URL of PostgreSQL. */
import type { AddressInfo } from 'node:net';
import { gunzipSync, gzipSync } from 'node:zlib';
import { pgDatabase } from '@quorate/sql/pg';
import { Pool } from 'pg';
import { createIdempotency } from '../../src/index.js';
import { APPLICATIONS } from './applications.js';

interface Sent {
  readonly headers: Record<string, string>;
  readonly body: Buffer;
}

const typed = (type: string, ...bodies: (string | Buffer)[]): Sent[] =>
  bodies.map((body) => ({ headers: { 'content-type': type }, body: Buffer.from(body) }));
const upload = (boundary: string, file: string): Sent[] =>
  typed(
    `multipart/form-data; boundary=${boundary}`,
    `--${boundary}\r\nContent-Disposition: form-data; name="photo"; filename="a.png"\r\n\r\n${file}\r\n--${boundary}--\r\n`,
  );
const empty = { headers: {}, body: Buffer.alloc(0) };

/** A request, the same one as a client may write it again, and a different one. */
const REQUESTS: Record<string, Sent[]> = {
  JSON: typed(
    'application/json',
    '{"item":"lämp", "id":9007199254740993}',
    '{"id":9007199254740993,"item":"l\\u00e4mp"}',
    '{"item":"lämp", "id":9007199254740992}',
  ),
  form: typed(
    'application/x-www-form-urlencoded',
    'item=a+b&cents=1',
    'cents=1&item=a%20b',
    'item=a+b&cents=2',
  ),
  multipart: [
    ...upload('one', 'x'.repeat(70_000)),
    ...upload('two', 'x'.repeat(70_000)),
    ...upload('one', 'y'),
  ],
  text: typed('text/plain', '\uFEFFlämp ', '\uFEFFlämp ', 'lämp '),
  bytes: typed('application/octet-stream', Buffer.of(0, 255), Buffer.of(0, 255), Buffer.of(0, 254)),
  empty: [empty, empty, ...typed('application/json', '{}')],
  compressed: ['{"cents":"1"}', '{ "cents": "1" }', '{"cents":"2"}'].map((text) => ({
    headers: { 'content-type': 'application/json', 'content-encoding': 'gzip' },
    body: gzipSync(text),
  })),
};

const describeBody = (headers: Headers, body: Buffer): string =>
  `${String(headers.get('content-type'))} ${(headers.has('content-encoding') ? gunzipSync(body) : body).toString('base64')}`;

const idempotency = createIdempotency({ db: pgDatabase(new Pool({ connectionString: process.argv[2] })) });
const outcomes: Record<string, string> = {};
for (const [framework, start] of Object.entries(APPLICATIONS))
  for (const parses of [false, true]) {
    const scope = `${framework}${parses ? ', parsed' : ''}`;
    const handled: string[] = [];
    const route = (request: Request): Promise<Response> =>
      idempotency.run(request, { scope }, async (_, copy) => {
        handled.push(describeBody(copy.headers, Buffer.from(await copy.arrayBuffer())));
        return Response.json({}, { status: 201 });
      });
    const { port } = (await start(route, parses)).address() as AddressInfo;
    const post = async ({ headers, body }: Sent, more = {}): Promise<number> => {
      const response = await fetch(`http://127.0.0.1:${port}/`, {
        method: 'POST',
        headers: { ...headers, ...more },
        body: body.length === 0 ? null : body,
      });
      await response.arrayBuffer();
      return response.status;
    };
    for (const [kind, [first = empty, ...others]] of Object.entries(REQUESTS)) {
      const statuses = [await post(first)];
      for (const sent of [first, ...others]) statuses.push(await post(sent, { 'idempotency-key': kind }));
      const asSent = describeBody(new Headers(first.headers), first.body);
      const seen = handled.splice(0).map((one) => (one === asSent ? 'as sent' : one.slice(0, 80)));
      outcomes[`${scope}: ${kind}`] = [...statuses, ...seen].join(' ');
    }
  }
process.stdout.write(JSON.stringify(outcomes), () => process.exit());
