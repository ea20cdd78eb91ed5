import {
  abortable,
  backoff,
  deadline,
  DeadlineError,
  describeError,
  functionOption,
  integerOption,
  linkSignals,
  numberOption,
  optionNames,
  type Runtime,
  sleep,
} from '@quorate/runtime';
import { ByteReader, ByteWriter } from '@quorate/runtime/bytes';
import { createHash } from 'node:crypto';
import { BESIDE_SIGNAL } from '@quorate/runtime/internal';
import type { Message, NodeId, Transport, Unsubscribe } from './contract.js';
import { TransportError } from './errors.js';

/** Summary of a payload that arrived completely. */
export interface BlobSummary {
  readonly bytes: number;
  /** The SHA-256 of the whole payload, in hexadecimal. Both sides computed it and agree. */
  readonly sha256: string;
}

/** Options of {@link sendBlob}. */
export interface SendBlobOptions {
  /**
   * The largest piece into which the payload is cut, in bytes.
   * @defaultValue 65_536, or what fits a message if that is less
   */
  readonly chunkBytes?: number;
  /**
   * How many pieces may be in flight at a time.
   * @defaultValue 8
   */
  readonly window?: number;
  /** The receiver must take each piece within this many milliseconds. The whole transfer may take any time. */
  readonly timeoutMs: number;
  /** Cancels the transfer; the receiver's chunks then end with an error. */
  readonly signal?: AbortSignal;
}

/** Options of {@link receiveBlobs}. */
export interface ReceiveBlobsOptions {
  /**
   * A transfer fails when its sender is silent for this many milliseconds.
   * @defaultValue 30_000
   */
  readonly idleTimeoutMs?: number;
  /**
   * How many payloads may be received at a time; further ones are refused.
   * @defaultValue 16
   */
  readonly maxConcurrent?: number;
  /**
   * How many pieces of one payload may wait for their consumer. A sender with a larger window is refused.
   * @defaultValue 64
   */
  readonly maxWaitingChunks?: number;
}

/** A payload that is being received. */
export interface IncomingBlob {
  readonly from: NodeId;
  /**
   * The payload, piece by piece and in order. The sender is held back while nobody reads. Iterating throws a
   * `TransportError` when the sender gives up, falls silent or goes down, or when the hash does not match: only a
   * loop that finishes has seen the whole payload. Leaving the loop early refuses the rest.
   */
  readonly chunks: AsyncIterable<Uint8Array>;
  /** Aborts when the transfer fails. */
  readonly signal: AbortSignal;
}

const VERSION = 1;
const CHUNK = 1;
const END = 2;
const ABORT = 3;
const ID_BYTES = 16;
const HASH_BYTES = 32;
/** Version, type, id and number. */
const HEADER_BYTES = 2 + ID_BYTES + 8;
const DEFAULT_CHUNK_BYTES = 64 * 1024;
/** How many finished transfers are remembered, so that a late piece does not start one anew. */
const REMEMBERED_TRANSFERS = 1_024;
const NOTHING = new Uint8Array(0);

/**
 * Sends a payload of any size in pieces, with at most `window` of them in flight and in memory at a time. Resolves
 * when the receiver has all of it, has computed the same hash, and its handler has finished.
 *
 * Rejects with a `TransportError` when a piece is not taken in time, when the receiver refuses, fails or goes down,
 * or when the signal aborts. An error thrown by `chunks` is passed on. In each of these cases the receiver's chunks
 * end with an error too. Nothing is resumed and nothing is sent twice.
 */
export async function sendBlob(
  transport: Transport,
  to: NodeId,
  channel: string,
  chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  options: SendBlobOptions,
): Promise<BlobSummary> {
  optionNames('sendBlob', options, { chunkBytes: true, window: true, timeoutMs: true, signal: true });
  const most = transport.capabilities.maxPayload - HEADER_BYTES;
  const wanted = options.chunkBytes ?? Math.min(DEFAULT_CHUNK_BYTES, most);
  const chunkBytes = integerOption('chunkBytes', wanted, { min: 1, max: most });
  const window = integerOption('window', options.window ?? 8, { min: 1 });
  const timeoutMs = numberOption('timeoutMs', options.timeoutMs, { min: 1 });
  const id = transport.runtime.randomBytes(ID_BYTES);
  const hash = createHash('sha256');
  const stopped = linkSignals(options.signal);
  const underWay = new Set<Promise<void>>();
  let bytes = 0;
  let number = 0;

  const packet = (type: number, body: Uint8Array): Uint8Array =>
    new ByteWriter(HEADER_BYTES + body.length).u8(VERSION).u8(type).raw(id).u64(number).raw(body).finish();
  const put = async (type: number, body: Uint8Array): Promise<void> => {
    const whole = packet(type, body);
    number++;
    await askWhenWritable(transport, to, channel, whole, timeoutMs, stopped.signal);
  };
  const putOne = async (body: Uint8Array): Promise<void> => {
    while (underWay.size >= window) await Promise.race(underWay);
    stopped.signal.throwIfAborted();
    hash.update(body);
    bytes += body.length;
    const sent: Promise<void> = put(CHUNK, body)
      .catch((error: unknown) => stopped.abort(error))
      .finally(() => underWay.delete(sent));
    underWay.add(sent);
  };

  const source = Symbol.asyncIterator in chunks ? chunks[Symbol.asyncIterator]() : chunks[Symbol.iterator]();
  let exhausted = false;
  try {
    for (;;) {
      // A slow source must not hide that the transfer has failed.
      const next = await abortable(Promise.resolve(source.next()), stopped.signal);
      if (next.done === true) break;
      const chunk = next.value;
      for (let at = 0; at < chunk.length; at += chunkBytes) await putOne(chunk.subarray(at, at + chunkBytes));
    }
    exhausted = true;
    await Promise.all(underWay);
    stopped.signal.throwIfAborted();
    const digest = hash.digest();
    await put(END, new ByteWriter(8 + HASH_BYTES).u64(bytes).raw(digest).finish());
    return { bytes, sha256: digest.toString('hex') };
  } catch (error) {
    stopped.abort(error);
    transport.send(to, channel, packet(ABORT, NOTHING));
    if (!exhausted) void Promise.resolve(source.return?.()).catch(() => undefined);
    if (options.signal?.aborted !== true) throw error;
    throw new TransportError('ABORTED', `the payload for ${JSON.stringify(to)} was aborted`, {
      definite: false,
      peer: to,
      cause: options.signal.reason,
    });
  } finally {
    stopped[Symbol.dispose]();
  }
}

/**
 * Sends a request within one deadline, which includes waiting for room in a full queue and for a receiver that is handling
 * too many requests. The receiver cannot say when it has time again, so the pauses between attempts grow.
 */
async function askWhenWritable(
  transport: Transport,
  to: NodeId,
  channel: string,
  body: Uint8Array,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<void> {
  const limit = deadline(transport.runtime, timeoutMs, { signal, what: 'a piece of the payload' });
  const pauses = backoff(transport.runtime, { minMs: 1, maxMs: 100 });
  try {
    for (;;) {
      try {
        await transport.request(to, channel, body, { timeoutMs: limit.remainingMs(), signal });
        return;
      } catch (error) {
        if (!(error instanceof TransportError) || error.code !== 'OVERLOADED') throw error;
        await transport.writable(to, limit.signal);
        await sleep(transport.runtime, pauses.nextMs(), { signal: limit.signal });
      }
    }
  } finally {
    limit[Symbol.dispose]();
  }
}

/**
 * Receives the payloads that {@link sendBlob} sends on a channel, until the returned function is called. `handle` is
 * called for each payload, and the sender's promise resolves after that of `handle`. If `handle` fails, or returns
 * before it has read every piece, the sender's promise rejects. At most the sender's window of pieces is in memory.
 *
 * Registers the request handler of the channel: throws `ALREADY_HANDLED` if there is one.
 */
export function receiveBlobs(
  transport: Transport,
  channel: string,
  handle: (blob: IncomingBlob) => Promise<void>,
  options: ReceiveBlobsOptions = {},
): Unsubscribe {
  optionNames('receiveBlobs', options, { idleTimeoutMs: true, maxConcurrent: true, maxWaitingChunks: true });
  functionOption('handle', handle);
  const idleTimeoutMs = numberOption('idleTimeoutMs', options.idleTimeoutMs ?? 30_000, { min: 1 });
  const maxConcurrent = integerOption('maxConcurrent', options.maxConcurrent ?? 16, { min: 1 });
  const maxWaiting = integerOption('maxWaitingChunks', options.maxWaitingChunks ?? 64, { min: 1 });
  const transfers = new Map<string, Transfer>();
  /** Why each of the last transfers ended, for pieces that arrive afterwards. */
  const over = new Map<string, string>();

  const transferOf = (from: NodeId, key: string): Transfer => {
    const known = transfers.get(key);
    if (known !== undefined) return known;
    if (over.has(key)) throw new Error(over.get(key));
    if (transfers.size >= maxConcurrent)
      throw new Error(`${String(maxConcurrent)} payloads are being received`);
    const transfer = new Transfer(from, transport.runtime, idleTimeoutMs, maxWaiting);
    transfers.set(key, transfer);
    void transfer.run(handle).finally(() => {
      transfers.delete(key);
      over.set(key, transfer.failure ?? 'this transfer has ended');
      if (over.size <= REMEMBERED_TRANSFERS) return;
      for (const oldest of over.keys()) {
        over.delete(oldest);
        break;
      }
    });
    return transfer;
  };

  const ends = [
    transport.respond(channel, async (request) => {
      const { type, key, number, body } = readPacket(request);
      await transferOf(request.from, key).put(type, number, body, request.signal);
      return NOTHING;
    }),
    transport.subscribe(channel, (message) => {
      const { type, key } = readPacket(message);
      if (type === ABORT) transfers.get(key)?.fail('the sender gave up');
    }),
    transport.onPeer(({ type, peer }) => {
      if (type !== 'down') return;
      for (const transfer of transfers.values())
        if (transfer.from === peer) transfer.fail('the sender went down');
    }),
  ];
  return () => {
    for (const end of ends.splice(0)) end();
    for (const transfer of transfers.values()) transfer.fail('the receiver has ended');
  };
}

/**
 * Throws `MalformedBytesError`. The key combines the sender with its id, so no sender can touch the payload of
 * another.
 */
function readPacket({ from, body }: Message): {
  type: number;
  key: string;
  number: number;
  body: Uint8Array;
} {
  const reader = new ByteReader(body);
  if (reader.u8() !== VERSION) reader.fail('an unknown version', 0);
  const type = reader.u8();
  if (type < CHUNK || type > ABORT) reader.fail('an unknown type', 1);
  const key = `${from}\n${Buffer.from(reader.raw(ID_BYTES)).toString('hex')}`;
  return { type, key, number: reader.u64(), body: reader.raw(reader.remaining) };
}

interface WaitingPiece {
  readonly type: number;
  readonly body: Uint8Array;
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}

/** A payload being received. Its pieces wait, each with the request that brought it, until they are read. */
class Transfer {
  readonly #waiting = new Map<number, WaitingPiece>();
  readonly #hash = createHash('sha256');
  readonly #failed = new AbortController();
  #next = 0;
  #bytes = 0;
  #arrived: (() => void) | undefined;
  /** The last piece, once its hash was verified. It is answered when the handler has finished. */
  #end: WaitingPiece | undefined;

  constructor(
    readonly from: NodeId,
    readonly runtime: Runtime,
    readonly idleTimeoutMs: number,
    readonly maxWaiting: number,
  ) {}

  get failure(): string | undefined {
    return (this.#failed.signal.reason as Error | undefined)?.message;
  }

  async run(handle: (blob: IncomingBlob) => Promise<void>): Promise<void> {
    try {
      const blob = {
        from: this.from,
        chunks: this.#chunks(),
        signal: this.#failed.signal,
        [BESIDE_SIGNAL]: ['from', 'chunks'],
      };
      await handle(blob);
      if (this.#end === undefined) this.fail('the receiver stopped reading');
      else this.#end.resolve();
    } catch (error) {
      const text = describeError(error);
      this.#end?.reject(new Error(text));
      this.fail(text);
    }
  }

  /** Resolves when the piece was read. */
  put(type: number, number: number, body: Uint8Array, signal: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      const { aborted } = this.#failed.signal;
      if (aborted) throw this.#failed.signal.reason as Error;
      if (number < this.#next || this.#waiting.has(number))
        throw new Error(`piece ${String(number)} arrived twice`);
      if (number >= this.#next + this.maxWaiting) {
        throw new Error(`at most ${String(this.maxWaiting)} pieces may be in flight: use a smaller window`);
      }
      this.#waiting.set(number, { type, body, resolve, reject });
      signal.addEventListener('abort', () => this.fail('the sender gave up'), { once: true });
      this.#arrived?.();
    });
  }

  fail(why: string): void {
    if (this.#failed.signal.aborted) return;
    const error = new TransportError(
      'PEER_DOWN',
      `the payload from ${JSON.stringify(this.from)} is incomplete: ${why}`,
      {
        definite: false,
        peer: this.from,
      },
    );
    this.#failed.abort(error);
    for (const { reject } of this.#waiting.values()) reject(error);
    this.#waiting.clear();
  }

  async *#chunks(): AsyncGenerator<Uint8Array, void, undefined> {
    try {
      while (this.#end === undefined) {
        const piece = await this.#take();
        if (piece.type === END) {
          this.#check(piece);
          this.#end = piece;
          return;
        }
        this.#bytes += piece.body.length;
        this.#hash.update(piece.body);
        piece.resolve();
        yield piece.body;
      }
    } finally {
      if (this.#end === undefined) this.fail('the receiver stopped reading');
    }
  }

  async #take(): Promise<WaitingPiece> {
    for (;;) {
      this.#failed.signal.throwIfAborted();
      const piece = this.#waiting.get(this.#next);
      if (piece !== undefined) {
        this.#waiting.delete(this.#next++);
        return piece;
      }
      const arrival = new Promise<void>((resolve) => (this.#arrived = resolve));
      const idle = deadline(this.runtime, this.idleTimeoutMs, {
        signal: this.#failed.signal,
        what: 'the next piece',
      });
      try {
        await abortable(arrival, idle.signal);
      } catch (error) {
        if (error instanceof DeadlineError) this.fail(`nothing arrived for ${String(this.idleTimeoutMs)} ms`);
      } finally {
        idle[Symbol.dispose]();
      }
    }
  }

  #check(piece: WaitingPiece): void {
    const reader = new ByteReader(piece.body);
    const bytes = reader.u64();
    const digest = reader.raw(HASH_BYTES);
    reader.end();
    if (bytes === this.#bytes && Buffer.compare(this.#hash.digest(), digest) === 0) return;
    const error = new TransportError(
      'PROTOCOL',
      `the payload from ${JSON.stringify(this.from)} does not match its hash`,
      {
        definite: false,
        peer: this.from,
      },
    );
    piece.reject(error);
    throw error;
  }
}
