import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';

/** The mail and card provider. It counts what it is asked for. */
export class Provider {
  readonly calls: { readonly path: string; readonly body: Record<string, unknown> }[] = [];
  /** Requests that it refuses, as if it were down. */
  refusals = 0;
  /** Answers requests for cards only when this many are waiting: two replicas are at it at the same time. */
  chargesAtOnce = 1;
  readonly #charges: (() => void)[] = [];
  readonly #server: Server;

  constructor() {
    this.#server = createServer((request, response) => {
      let text = '';
      request.on('data', (chunk: Buffer) => (text += chunk.toString()));
      request.on('end', () => {
        const path = request.url ?? '';
        const refused = path === '/mails' && this.refusals-- > 0;
        if (!refused) this.calls.push({ path, body: JSON.parse(text) as Record<string, unknown> });
        const answer = (): void => void response.writeHead(refused ? 503 : 204).end();
        if (path !== '/charges') answer();
        else if (this.#charges.push(answer) === this.chargesAtOnce)
          for (const waiting of this.#charges.splice(0)) waiting();
      });
    });
    // An idle connection that the server ends may just be taken for a request.
    this.#server.keepAliveTimeout = 0;
  }

  async listen(): Promise<string> {
    this.#server.listen(0, '127.0.0.1');
    await once(this.#server, 'listening');
    return `http://127.0.0.1:${String((this.#server.address() as AddressInfo).port)}`;
  }

  count(path: string): number {
    return this.calls.filter((call) => call.path === path).length;
  }

  close(): void {
    this.#server.close();
    this.#server.closeAllConnections();
  }
}
