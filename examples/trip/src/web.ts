// Streams the state of a trip to a browser, as server-sent events.
import { readFile } from 'node:fs/promises';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { type Coordinator, sagaClient, SagaNotFoundError } from '@quorate/tcc-saga';
import type { TripSaga } from './trip.ts';

export function tripServer(coordinator: Coordinator, trip: TripSaga): Server {
  const trips = sagaClient(coordinator, trip);

  async function stream(id: string, request: IncomingMessage, response: ServerResponse): Promise<void> {
    const closed = new AbortController();
    response.on('close', () => closed.abort());
    response.setHeader('content-type', 'text/event-stream');
    // Otherwise nginx holds the events back until its buffer is full.
    response.setHeader('x-accel-buffering', 'no');
    // A browser that connects again, to any replica, sends the id of the last event that it got.
    const after = request.headers['last-event-id']?.toString();
    for await (const { cursor, status, state, ended } of trips.watch(id, { after, signal: closed.signal }))
      response.write(`id: ${cursor}\ndata: ${JSON.stringify({ status, state, ended })}\n\n`);
  }

  async function answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const [, id = '', action] = /^\/trips\/([\w-]{1,64})\/(\w+)$/.exec(request.url ?? '') ?? [];
    const route = `${String(request.method)} ${String(action ?? request.url)}`;
    if (route === 'GET /')
      response
        .setHeader('content-type', 'text/html')
        .write(await readFile(new URL('page.html', import.meta.url)));
    else if (route === 'GET events') await stream(id, request, response);
    else if (route === 'POST begin')
      await coordinator.begin(trip, { id, input: { hotels: ['Oslo', 'Bergen', 'Tromsø'] } });
    else if (route === 'POST approve') await coordinator.signal(id, 'approval', true);
    else response.statusCode = 404;
  }

  return createServer((request, response) => {
    void answer(request, response)
      .catch((error: unknown) => (response.statusCode = error instanceof SagaNotFoundError ? 404 : 500))
      .finally(() => response.end());
  });
}
