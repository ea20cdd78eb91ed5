// A service that sagas call over HTTP, behind a load balancer.
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { defineParticipant } from 'quorate';
import { onTestFinished } from 'vitest';
import { z } from 'zod';
import type { ledgerIn } from './ledger.js';
import { replica } from './servers.js';
import { until } from './traffic.js';

export const SECRET = 'the secret of these drills';

/** The input of each call is the number of its request. */
export const contractOf = (name: string) => defineParticipant(name, { input: z.number() });

/** The work of a participant that writes its effect into a ledger. Sagas overtake each other, so each has a key of its own. */
export const recordIn =
  (ledger: Awaited<ReturnType<typeof ledgerIn>>) =>
  (tx, { input: n }): Promise<void> =>
    ledger.record(tx, { key: String(n), n });

/** One process that serves a contract. `work` has its operations, and `options` are those of `quorate()`. */
export async function participant(url: string, name: string, work: object, options: object = {}) {
  const one = await replica(url, { schema: 'quorate', ...options });
  return { ...one, handler: one.q.participant(contractOf(name), { secret: SECRET, ...work }).handler };
}

/** An address that passes calls to one process, and answers 503 while it has none. */
export async function balancer(first?: { handler: unknown }) {
  let target = first;
  let open = 0;
  const server = createServer((request, response) => {
    if (target === undefined) return void response.writeHead(503).end();
    open++;
    response.on('close', () => open--);
    void target.handler(request, response);
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => {
    server.close().closeAllConnections();
  });
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/`,
    route: (to: { handler: unknown }) => void (target = to),
    /** Takes the process out, and waits for its calls. */
    async empty(): Promise<void> {
      target = undefined;
      await until('the last calls', () => open === 0);
    },
  };
}

/** Waits until all sagas and tasks have ended. It cuts their pauses after an outage short, which would only make the drill slow. */
export async function allEnded({ q }: { q: unknown }): Promise<void> {
  await until('the end of all sagas', async () => {
    const open = await q.coordinator.list({ unfinished: true, limit: 10_000 });
    const hasMetOutage = ({ steps }) => Object.values(steps).some(({ spared }) => spared);
    for (const { id } of open.filter(hasMetOutage)) await q.coordinator.retry(id);
    return open.length === 0;
  });
}
