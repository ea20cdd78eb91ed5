import { type Backend, ConfigError } from '@quorate/config-and-naming';
import { createHlc, formatHlc, parseHlc } from '@quorate/logical-clocks';
import {
  errorReporter,
  type ErrorReportOptions,
  type Health,
  InvalidOptionError,
  numberOption,
  optionNames,
  type Timer,
} from '@quorate/runtime';
import { boundedBatches, HealthTracker } from '@quorate/runtime/internal';
import type { Message, NodeId, Transport } from '@quorate/transport';
import { backendCapabilities } from '../capabilities.js';
import { checkKeys, checkTtl, checkWrites } from '../core/checked-writes.js';
import { Replica, type StampedWrite } from '../core/replica.js';
import { RevisionStore } from '../core/revision-store.js';
import { decodeJson, encodeJson, listOf } from '../core/versioned-json.js';
import { LocalStore } from './local-store.js';

/** Options of {@link broadcastBackend}. */
export interface BroadcastBackendOptions extends ErrorReportOptions {
  /**
   * The channel of the transport. Nodes with the same one share their entries.
   * @defaultValue `quorate-config`
   */
  readonly channel?: string | undefined;
  /**
   * How long the first calls wait for the entries of another node, in milliseconds. A node that is alone answers after it.
   * @defaultValue 2_000
   */
  readonly startMs?: number | undefined;
  /**
   * How often this node compares its entries with those of another one, to find what was lost, in milliseconds.
   * @defaultValue 5_000
   */
  readonly compareMs?: number | undefined;
}

/** Made by {@link broadcastBackend}. */
export interface BroadcastBackend extends Backend, AsyncDisposable {
  /** `degraded` while it has lost all its peers. It goes on alone, so it is `stalled` only when it is closed. */
  readonly health: () => Health;
  /** Stops taking part. The transport stays open. Idempotent. */
  readonly close: () => Promise<void>;
}

/** Deletions are remembered this long, in milliseconds. A node that was cut off for longer brings deleted entries back. */
const DELETIONS_KEPT_MS = 86_400_000;
/** The bytes of one message when everything is sent, if the transport carries as many. */
const MESSAGE_BYTES = 65_536;
const MAX_WRITES = 500;

/** Writes, the last of which may complete what the sender knows; or a comparison. */
type Packet =
  | { readonly writes: readonly StampedWrite[]; readonly complete: boolean }
  | { readonly digest: string; readonly isAnswer: boolean };

/**
 * Keeps configuration and registrations on every node, and sends each change to all others. Every node can always publish,
 * also alone. Where two publish the same key at a time, the later write stays, everywhere; a lost message is made up for
 * within a few `compareMs`. Entries are gone when the last node stops.
 *
 * Start the transport as soon as this has returned. Its identity decides who may take part: use one with a shared secret or
 * certificates.
 */
export function broadcastBackend(
  transport: Transport,
  options: BroadcastBackendOptions = {},
): BroadcastBackend {
  optionNames('options', options, {
    channel: true,
    startMs: true,
    compareMs: true,
    onError: true,
    logger: true,
  });
  const { channel = 'quorate-config' } = options;
  const startMs = numberOption('startMs', options.startMs ?? 2_000);
  const compareMs = numberOption('compareMs', options.compareMs ?? 5_000, { min: 1 });
  const { runtime, self } = transport;
  const { maxPayload } = transport.capabilities;
  const report = errorReporter(runtime, options);
  const clock = createHlc({ node: self, runtime });
  const store = new RevisionStore();
  const local = new LocalStore(runtime, store);
  const replica = new Replica(store);
  const stop = new AbortController();
  const tracker = new HealthTracker(runtime, { stalledAfterMs: Infinity });
  const started: PromiseWithResolvers<void> = Promise.withResolvers();
  const starting = runtime.setTimer(startMs, started.resolve);
  const now = (): string => formatHlc(clock.now());

  const send = async (to: NodeId, packet: Packet): Promise<void> => {
    const body = encodeJson(packet);
    while (transport.send(to, channel, body) === 'dropped-full') await transport.writable(to, stop.signal);
  };
  /** A session that ends meanwhile is no error: the next one starts again. */
  const sendAll = async (to: NodeId): Promise<void> => {
    const parts = partsOf(replica.writes(runtime.monotonic()), maxPayload);
    for (const [index, writes] of parts.entries())
      await send(to, { writes, complete: index === parts.length - 1 });
  };
  const inBackground = (work: Promise<void>): void => {
    work.catch((error: unknown) => {
      if (!stop.signal.aborted) report(error, 'sending the configuration to another node failed');
    });
  };

  /** Leaves out a write whose time is none, or too far ahead of this clock. */
  const isUsable = ({ key, at }: StampedWrite): boolean => {
    try {
      clock.observe(parseHlc(at));
      return true;
    } catch (error) {
      report(error, `a write of ${key} by another node is refused`);
      return false;
    }
  };
  const receive = ({ from, body }: Message): void => {
    try {
      const packet = decodeJson(body) as Packet;
      if ('digest' in packet) {
        if (packet.digest === replica.digest()) return;
        const ask = packet.isAnswer ? undefined : { digest: replica.digest(), isAnswer: true };
        inBackground(sendAll(from).then(() => (ask === undefined ? undefined : send(from, ask))));
        return;
      }
      const writes = checkWrites(listOf(packet.writes) as readonly StampedWrite[]) as readonly StampedWrite[];
      const usable = writes.filter(isUsable);
      local.change((nowMs) => {
        replica.merge(usable, nowMs);
      });
      if (packet.complete) started.resolve();
    } catch (error) {
      report(error, `a message of ${from} is refused`);
    }
  };

  let comparing: Timer;
  const compare = (): void => {
    comparing = runtime.setTimer(compareMs, compare);
    const limit = { wall: Math.max(0, runtime.now() - DELETIONS_KEPT_MS), logical: 0, node: self };
    replica.forget(formatHlc(limit));
    const peers = transport.peers().filter(({ up }) => up);
    const peer = peers[Math.floor(runtime.random() * peers.length)];
    if (peer) inBackground(send(peer.id, { digest: replica.digest(), isAnswer: false }));
  };
  comparing = runtime.setTimer(compareMs, compare);
  const leave = [
    transport.subscribe(channel, receive),
    transport.onPeer(({ type, peer }) => {
      if (type === 'up') {
        tracker.succeeded();
        inBackground(sendAll(peer));
      } else if (!transport.peers().some(({ id, up }) => up && id !== peer))
        tracker.failed(
          new ConfigError('CONFIG_UNREACHABLE', `${self} reaches no other node, and continues alone`),
        );
    }),
  ];

  const close = async (): Promise<void> => {
    stop.abort();
    tracker.stopped();
    started.resolve();
    for (const end of leave) end();
    for (const timer of [starting, comparing]) timer.cancel();
    local.close();
    return Promise.resolve();
  };
  return {
    name: 'broadcast',
    capabilities: backendCapabilities.broadcast,
    async get(prefix) {
      await started.promise;
      return local.get(prefix);
    },
    async publish(given) {
      await started.promise;
      const writes = checkWrites(given);
      const at = now();
      const sent = writes.map(({ key, value, ttlMs }) => ({ key, value, at, ttlMs }));
      const body = encodeJson({ writes: sent, complete: false } satisfies Packet);
      if (body.length > maxPayload)
        throw new InvalidOptionError(
          'writes',
          body.length,
          `at most ${String(maxPayload)} bytes in a message`,
        );
      const result = local.change((nowMs) => replica.publish(writes, at, nowMs));
      if (result.state === 'published') transport.broadcast(channel, body);
      return result;
    },
    async renew(keys, ttlMs) {
      await started.promise;
      checkKeys(keys);
      checkTtl(ttlMs);
      return local.change((nowMs) => {
        const kept = replica.renew(keys, ttlMs, now(), nowMs);
        for (const writes of partsOf(replica.writes(nowMs, kept), maxPayload))
          transport.broadcast(channel, encodeJson({ writes, complete: false } satisfies Packet));
        return kept;
      });
    },
    async *watch(prefix, after, call) {
      await started.promise;
      yield* local.watch(prefix, after, call);
    },
    health: () => tracker.health(),
    close,
    [Symbol.asyncDispose]: close,
  };
}

/** Splits writes into messages, at least one. */
function partsOf(writes: readonly StampedWrite[], maxPayload: number): readonly (readonly StampedWrite[])[] {
  const parts = boundedBatches(writes, {
    bytesOf: (write) => Buffer.byteLength(JSON.stringify(write)) + ','.length,
    maxBytes:
      Math.min(MESSAGE_BYTES, maxPayload) -
      encodeJson({ writes: [], complete: false } satisfies Packet).length,
    maxItems: MAX_WRITES,
  });
  return parts.length === 0 ? [[]] : parts;
}
