/** Runs the inspector's handler, which is written for Node's objects, from a `Request` to a `Response`. */
import { EventEmitter } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { onAbort } from '@quorate/runtime';

/** Resolves as soon as `handler` has written the head. The body streams. */
export function fetchHandler(
  handler: (request: IncomingMessage, response: ServerResponse) => void,
): (request: Request) => Promise<Response> {
  return ({ method, url, headers, signal }) => {
    const response = new StreamedResponse();
    const incoming = { method, url, headers: Object.fromEntries(headers) };
    handler(incoming as unknown as IncomingMessage, response as unknown as ServerResponse);
    const detach = onAbort(signal, () => {
      response.end();
    });
    response.once('close', detach);
    return response.head.promise;
  };
}

/** The members of a `ServerResponse` that the inspector uses. */
class StreamedResponse extends EventEmitter {
  readonly head = Promise.withResolvers<Response>();
  headersSent = false;
  /** Whether the body has ended, or its reader has left. */
  closed = false;
  #body: ReadableStreamDefaultController<Uint8Array> | undefined;
  readonly #stream = new ReadableStream<Uint8Array>({
    start: (controller) => {
      this.#body = controller;
    },
    pull: () => void this.emit('drain'),
    cancel: () => {
      this.#close();
    },
  });

  writeHead(status: number, headers: Record<string, string>): this {
    if (!this.headersSent) this.head.resolve(new Response(this.#stream, { status, headers }));
    this.headersSent = true;
    return this;
  }

  write(text: string): boolean {
    if (!this.closed) this.#body?.enqueue(new TextEncoder().encode(text));
    return this.closed || (this.#body?.desiredSize ?? 0) > 0;
  }

  end(text?: string): void {
    if (text !== undefined) this.write(text);
    if (!this.closed) this.#body?.close();
    this.#close();
  }

  destroy(): void {
    if (!this.closed) this.#body?.error(new Error('the inspector could not finish this response'));
    this.#close();
  }

  #close(): void {
    if (this.closed) return;
    this.closed = true;
    this.emit('close');
  }
}
