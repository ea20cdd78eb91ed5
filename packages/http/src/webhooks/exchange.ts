/**
 * One POST of HTTP/1.1 on a given socket, up to the head of its response. `node:http` cannot do this on every runtime: that of Bun
 * ignores `createConnection`, and would connect by itself, past the address guard and without TLS.
 */
import type { Socket } from 'node:net';
import { unescape } from 'node:querystring';

/** The headers and the body of a request. Header values have no line breaks. */
export interface Content {
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Buffer;
}

/** The part of a response that counts. Its body is never read. */
export interface Answer {
  readonly status: number;
  readonly retryAfter: string | undefined;
}

const MAX_HEAD_BYTES = 16_384;

/** Sends the request, and resolves with the final status. The caller closes the socket. */
export async function exchange(socket: Socket, url: URL, content: Content): Promise<Answer> {
  socket.write(Buffer.concat([Buffer.from(headOf(url, content)), content.body]));
  let [unread, size] = ['', 0];
  for await (const chunk of socket as AsyncIterable<Buffer>) {
    unread += chunk.toString('latin1');
    const heads = unread.split(/\r?\n\r?\n/);
    unread = heads.pop() ?? '';
    for (const head of heads) {
      const status = Number(/^\s*HTTP\/1\.[01] ([1-9]\d\d)(?:\s|$)/.exec(head)?.[1]);
      if (Number.isNaN(status)) throw new Error('the response is not HTTP/1');
      // Other statuses below 200 announce a further head.
      if (status >= 200 || status === 101)
        return { status, retryAfter: /^retry-after:(.*)$/im.exec(head)?.[1]?.trim() };
    }
    size += chunk.length;
    if (size > MAX_HEAD_BYTES)
      throw new Error(`the head of the response has more than ${MAX_HEAD_BYTES} bytes`);
  }
  throw new Error('the connection was closed before a response');
}

/** `URL` has escaped all spaces and control characters. */
function headOf({ host, pathname, search, username, password }: URL, { headers, body }: Content): string {
  const user = Buffer.from(unescape(`${username}:${password}`)).toString('base64');
  const fields = Object.entries({
    Host: host,
    ...(username + password !== '' && { Authorization: `Basic ${user}` }),
    ...headers,
    'Content-Length': String(body.length),
    Connection: 'close',
  });
  return `POST ${pathname}${search} HTTP/1.1\r\n${fields.map(([name, value]) => `${name}: ${value}\r\n`).join('')}\r\n`;
}
