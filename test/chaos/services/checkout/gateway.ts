// The load balancer in front of the participants, and the faults that it can have.
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer, type IncomingMessage, request, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import type { Wiring } from './plan.js';

export const TROUBLES = ['answer 503 for', 'reset the connections of', 'lose the answers of'] as const;

export class Gateway implements Disposable {
  /** The present fault of each participant. */
  readonly troubles = new Map<string, (typeof TROUBLES)[number]>();
  readonly #folder = mkdtempSync(join(tmpdir(), 'quorate-gateway-'));
  readonly #sockets = new Map<string, string[]>();
  readonly #server = createServer((call, reply) => this.#forward(call, reply));

  constructor(readonly random: () => number) {}

  async start(): Promise<void> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
  }

  /** Adds a replica behind the path `/<name>`. */
  add(name: string): Wiring {
    const others = this.#sockets.get(name) ?? [];
    const socket = join(this.#folder, `${name}-${others.length}`);
    this.#sockets.set(name, [...others, socket]);
    return { socket, gatewayUrl: `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}` };
  }

  [Symbol.dispose](): void {
    this.#server.close().closeAllConnections();
    rmSync(this.#folder, { recursive: true, force: true });
  }

  #forward(call: IncomingMessage, reply: ServerResponse): void {
    const name = call.url?.slice(1) ?? '';
    const trouble = this.troubles.get(name);
    const sockets = this.#sockets.get(name) ?? [];
    const socketPath = sockets[Math.floor(this.random() * sockets.length)];
    if (socketPath === undefined || trouble === 'answer 503 for')
      return void reply.writeHead(503, { 'retry-after': '1' }).end();
    if (trouble === 'reset the connections of') return void reply.destroy();
    const onward = request({ socketPath, method: 'POST', headers: call.headers, agent: false }, (answer) => {
      if (trouble === 'lose the answers of' || reply.destroyed)
        answer.resume().on('close', () => reply.destroy());
      else pipeline(answer, reply.writeHead(answer.statusCode ?? 502), () => undefined);
    });
    onward.on('error', () => (reply.headersSent ? reply.destroy() : reply.writeHead(502).end()));
    call.on('error', () => onward.destroy()).pipe(onward);
  }
}
