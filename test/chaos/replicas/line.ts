import { Transform } from 'node:stream';
import { systemRuntime } from '@quorate/runtime';
import { pause } from '../waiting.js';

/** 2 Mbit/s, with a round trip of 40 ms. */
const BYTES_PER_MS = 250;
const DELAY_MS = 20;

/** The network between the nodes. */
export class Line {
  isSlow = false;

  /** One direction of a connection. */
  stream(): Transform {
    let freeAtMs = 0;
    let inFlight = 0;
    let delivered = Promise.resolve();
    const stream = new Transform({
      transform: (chunk: Buffer, _encoding, next) => {
        if (!this.isSlow && inFlight === 0) {
          next(null, chunk);
          return;
        }
        const nowMs = systemRuntime.monotonic();
        freeAtMs = Math.max(freeAtMs, nowMs) + chunk.length / BYTES_PER_MS;
        const dueMs = freeAtMs + DELAY_MS;
        inFlight++;
        delivered = delivered.then(async () => {
          const leftMs = dueMs - systemRuntime.monotonic();
          if (this.isSlow && leftMs > 0) await pause(leftMs);
          stream.push(chunk);
          inFlight--;
        });
        // A full line holds its sender back.
        if (freeAtMs - nowMs > DELAY_MS) void delivered.then(() => next());
        else next();
      },
      flush: (done) => void delivered.then(() => done()),
    });
    return stream;
  }
}
