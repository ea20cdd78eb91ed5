import type { LogStorage, SnapshotMeta, StagedSnapshot } from '@quorate/durable-log';
import { errorCode } from '@quorate/runtime';
import { ByteReader, ByteWriter } from '@quorate/runtime/bytes';
import { type NodeId, receiveBlobs, sendBlob, type Transport } from '@quorate/transport';
import { ChunkReader } from '../chunks.js';
import type { ConsensusCore, MessageCodec } from '../contract.js';
import { ReplicatedLogError } from '../errors.js';
import type { Retention } from './retention.js';
import type { Troubles } from './troubles.js';

/** A failed transfer that is not tried again for so long is no longer needed: another node has served the peer. */
const GIVEN_UP_TICKS = 500;

/** The node as the transfer of snapshots sees it. */
export interface SnapshotHost<M> {
  readonly core: ConsensusCore<M>;
  readonly codec: MessageCodec<M>;
  readonly transport: Transport;
  readonly storage: LogStorage;
  readonly channel: string;
  readonly chunkBytes: number;
  readonly chunkTimeoutMs: number;
  readonly retention: Retention;
  readonly troubles: Troubles;
  /** Takes a new snapshot, because the stored one cannot be read. */
  replaceSnapshot(): void;
  /** Whether the peer is known to be of this cluster. */
  admits(peer: NodeId): boolean;
  /** All chunks are staged: asks the core, and returns whether it installs the snapshot. */
  arrived(from: NodeId, message: M, staged: StagedSnapshot): boolean;
  /** Tells the node that the core may have new effects. */
  wake(): void;
}

const VERSION = 1;
const MAX_HEADER_BYTES = 1_048_576;
/** The most chunks that a heartbeat has to wait for. Two, so that the link is not idle during a round trip. */
const CHUNKS_UNDER_WAY = 2;

/**
 * Sends the storage's snapshot to peers, and receives theirs. Chunks travel beside the messages of the core, in
 * pieces that the receiver asks for, so that heartbeats pass between them.
 */
export class Snapshots<M> {
  readonly #host: SnapshotHost<M>;
  readonly #sending = new Map<NodeId, AbortController>();
  /** For each peer to which a transfer has failed: the ticks since, without another try. */
  readonly #idleTicks = new Map<NodeId, number>();
  readonly #stop = new AbortController();
  readonly #leave: () => void;

  constructor(host: SnapshotHost<M>) {
    this.#host = host;
    this.#leave = receiveBlobs(
      host.transport,
      `${host.channel}.snapshot`,
      async ({ from, chunks, signal }) => this.#receive(from, chunks, signal),
      { idleTimeoutMs: host.chunkTimeoutMs, maxConcurrent: 2 },
    );
  }

  /** Sends the newest snapshot, and reports the outcome to the core. */
  send(to: NodeId): void {
    if (this.#sending.has(to)) return;
    const controller = new AbortController();
    this.#sending.set(to, controller);
    this.#idleTicks.delete(to);
    const { core, retention, troubles } = this.#host;
    const end = (sent: boolean): void => {
      this.#sending.delete(to);
      if (!sent) this.#idleTicks.set(to, 0);
      retention.release(to, sent);
      if (this.#stop.signal.aborted) return;
      core.reportSnapshot(to, sent ? 'finished' : 'failed');
      this.#host.wake();
    };
    this.#sendTo(to, controller.signal).then(
      (sent) => {
        if (sent) troubles.over('send-snapshot', to);
        end(sent);
      },
      (error: unknown) => {
        if (!this.#stop.signal.aborted) troubles.report('send-snapshot', error, to);
        if (errorCode(error) === 'CORRUPT_LOG') this.#host.replaceSnapshot();
        end(false);
      },
    );
  }

  /** Whether a snapshot is on its way to the peer, and the last one did not fail. */
  isUnderWay(to: NodeId): boolean {
    const hasFailed = this.#host.troubles.all.some(
      ({ kind, peer }) => kind === 'send-snapshot' && peer === to,
    );
    return this.#sending.has(to) && !hasFailed;
  }

  /** Whether a snapshot is on its way to any peer. */
  get isSending(): boolean {
    return [...this.#sending.keys()].some((peer) => this.isUnderWay(peer));
  }

  /** Keeps the entries for peers that restore a snapshot, and ends the troubles of transfers that nobody asks for any more. */
  tick(): void {
    this.#host.retention.tick();
    for (const [peer, ticks] of this.#idleTicks) {
      this.#idleTicks.set(peer, ticks + 1);
      if (ticks < GIVEN_UP_TICKS) continue;
      this.#idleTicks.delete(peer);
      this.#host.troubles.over('send-snapshot', peer);
    }
  }

  close(): void {
    this.#stop.abort(new Error('the node is stopped'));
    for (const controller of this.#sending.values()) controller.abort(this.#stop.signal.reason);
    this.#leave();
  }

  async #sendTo(to: NodeId, signal: AbortSignal): Promise<boolean> {
    const { core, codec, transport, storage, channel, chunkBytes, chunkTimeoutMs, retention } = this.#host;
    const snapshot = await storage.openSnapshot();
    const message = snapshot && core.snapshotMessage(to, snapshot.meta);
    if (snapshot === undefined || message === undefined) return false;
    retention.hold(to, snapshot.meta.index);
    const header = encodeHeader(snapshot.meta, codec.encode(message));
    const chunks = withHeader(header, snapshot.chunks(), (bytes) => retention.sent(to, bytes));
    await sendBlob(transport, to, `${channel}.snapshot`, chunks, {
      chunkBytes,
      window: CHUNKS_UNDER_WAY,
      timeoutMs: chunkTimeoutMs,
      signal,
    });
    return true;
  }

  async #receive(from: NodeId, chunks: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<void> {
    const { codec, storage } = this.#host;
    if (!this.#host.admits(from)) {
      const message = `${from} is not known as a member of this cluster`;
      throw new ReplicatedLogError('INVALID_SNAPSHOT', message, { definite: true });
    }
    const reader = new ChunkReader(chunks);
    const size = new ByteReader(await reader.take(4)).u32();
    if (size > MAX_HEADER_BYTES) {
      throw new ReplicatedLogError('INVALID_SNAPSHOT', `a snapshot header of ${String(size)} bytes`, {
        definite: true,
      });
    }
    const { meta, message } = decodeHeader(await reader.take(size), codec);
    const staged = await storage.stageSnapshot(meta, reader.rest(), {
      signal: AbortSignal.any([signal, this.#stop.signal]),
    });
    if (this.#stop.signal.aborted || !this.#host.arrived(from, message, staged)) await staged.discard();
  }
}

function encodeHeader(meta: SnapshotMeta, message: Uint8Array): Uint8Array {
  const body = new ByteWriter(message.length + 64)
    .u8(VERSION)
    .varint(meta.index)
    .varint(meta.term)
    .bytes(meta.membership)
    .bytes(message)
    .finish();
  return new ByteWriter(body.length + 4).u32(body.length).raw(body).finish();
}

function decodeHeader<M>(bytes: Uint8Array, codec: MessageCodec<M>): { meta: SnapshotMeta; message: M } {
  const reader = new ByteReader(bytes);
  if (reader.u8() !== VERSION) reader.fail('a snapshot of an unknown version', 0);
  const meta = { index: reader.varint(), term: reader.varint(), membership: reader.bytes() };
  const message = codec.decode(reader.bytes());
  reader.end();
  return { meta, message };
}

async function* withHeader(
  header: Uint8Array,
  chunks: AsyncIterable<Uint8Array>,
  onChunk: (bytes: number) => void,
): AsyncGenerator<Uint8Array, void, undefined> {
  yield header;
  for await (const chunk of chunks) {
    onChunk(chunk.length);
    yield chunk;
  }
}
