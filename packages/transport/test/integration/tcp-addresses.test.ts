import dns from 'node:dns';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { Worker } from 'node:worker_threads';
import { systemRuntime } from '@quorate/runtime';
import { afterEach, expect, it, vi } from 'vitest';
import { addressTimeoutMs, connectTo } from '../../src/tcp/sockets.js';

afterEach(() => {
  vi.restoreAllMocks();
});

/** Listens with room for two connections, and accepts none until the flag is set: the next one takes a second to connect. */
const DISTANT = `
const { createServer } = require('node:net');
const { parentPort, workerData } = require('node:worker_threads');
const server = createServer().listen({ host: '127.0.0.1', port: 0, backlog: 1 }, () => {
  parentPort.postMessage(server.address().port);
  Atomics.wait(workerData, 0, 0);
});
`;

it('connects to a distant address although the other address of the name is unreachable', async () => {
  const accepts = new Int32Array(new SharedArrayBuffer(4));
  const worker = new Worker(DISTANT, { eval: true, workerData: accepts });
  const sockets: Socket[] = [];
  try {
    const [port] = (await once(worker, 'message')) as [number];
    for (let index = 0; index < 2; index++) {
      const socket = connect({ host: '127.0.0.1', port });
      sockets.push(socket);
      await once(socket, 'connect');
    }
    const lookup = (_name: string, _options: unknown, done: (...answer: unknown[]) => void): void => {
      done(null, [
        { address: '127.0.0.1', family: 4 },
        { address: '2001:db8::1', family: 6 },
      ]);
    };
    vi.spyOn(dns, 'lookup').mockImplementation(lookup as never);
    const started = systemRuntime.monotonic();
    await new Promise<void>((resolve, reject) => {
      const dialled = connectTo({ host: 'two.example', port }, undefined, 5_000, resolve);
      sockets.push(dialled.once('error', reject));
      systemRuntime.setTimer(400, () => {
        Atomics.store(accepts, 0, 1);
        Atomics.notify(accepts, 0);
      });
    });
    expect(systemRuntime.monotonic() - started).toBeGreaterThan(300);
  } finally {
    for (const socket of sockets) socket.destroy();
    await worker.terminate();
  }
});

it('gives an address more time with each attempt, up to connectTimeoutMs, and then starts over', () => {
  const times = (connectTimeoutMs: number): number[] =>
    Array.from({ length: 8 }, (_, attempt) => addressTimeoutMs(attempt, connectTimeoutMs));
  expect(times(5_000)).toEqual([250, 500, 1_000, 2_000, 4_000, 5_000, 250, 500]);
  expect(times(250)).toEqual(Array(8).fill(250));
  expect(times(1)).toEqual(Array(8).fill(1));
});
