// The thread of `delayingRelay`. It holds back what the server sends, and passes on requests at once.
import { connect, createServer } from 'node:net';
// eslint-disable-next-line no-restricted-imports -- this thread runs no TypeScript, so it has no Runtime
import { performance } from 'node:perf_hooks';
import { setImmediate } from 'node:timers';
import { parentPort, workerData } from 'node:worker_threads';

const { host, port, delayMs } = workerData;
/** The longest sleep. Bytes that arrive meanwhile are noticed this much later. */
const NAP_MS = 0.25;
const cell = new Int32Array(new SharedArrayBuffer(4));
/** In the order in which they are due. */
const held = [];
// eslint-disable-next-line no-restricted-properties -- see above
const nowMs = () => performance.now();

function later(action) {
  if (held.push({ dueMs: nowMs() + delayMs, action }) === 1) setImmediate(release);
}

/** Timers count whole milliseconds, so this sleeps between turns of the event loop. */
function release() {
  Atomics.wait(cell, 0, 0, Math.min(NAP_MS, held[0].dueMs - nowMs()));
  while (held[0]?.dueMs <= nowMs()) held.shift().action();
  if (held.length > 0) setImmediate(release);
}

const listener = createServer({ noDelay: true }, (client) => {
  const server = connect({ host, port, noDelay: true });
  client.on('error', () => server.destroy()).pipe(server);
  server.on('error', () => {});
  server.on('data', (bytes) => later(() => client.write(bytes)));
  server.on('close', () => later(() => client.end()));
}).listen(0, '127.0.0.1', () => parentPort.postMessage(listener.address().port));
