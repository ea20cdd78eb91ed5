import { describeValue } from '@quorate/runtime/internal';
import type { NodeId, Transport } from '@quorate/transport';
import type { MessageCodec } from '../contract.js';
import { nodeEvents } from '../events.js';
import type { ClusterGuard } from './cluster-guard.js';
import type { CheckedNodeOptions } from './options.js';

/** The node as its {@link Messenger} sees it. */
export interface MessengerHost<M> {
  readonly id: NodeId;
  readonly codec: MessageCodec<M>;
  readonly transport: Transport;
  readonly guard: ClusterGuard;
  readonly options: CheckedNodeOptions;
  /** Hands a message to the core. */
  step(from: NodeId, message: M): void;
  /** The core made a message that the transport cannot carry. */
  tooLarge(what: string): void;
}

/** Carries the messages of a core to and from the peers that the guard admits. */
export class Messenger<M> {
  /** The number of messages that could not be decoded. */
  refused = 0;
  readonly #host: MessengerHost<M>;
  readonly #refusedPeers = new Set<NodeId>();

  constructor(host: MessengerHost<M>) {
    this.#host = host;
  }

  send(to: NodeId, message: M): void {
    const { codec, transport, guard, options } = this.#host;
    const bytes = codec.encode(message);
    const { maxPayload } = transport.capabilities;
    if (bytes.length > maxPayload) {
      // The core would make the same message again and again, and the log would stall silently.
      const what = `the core made a message of ${String(bytes.length)} bytes, and the transport carries ${String(maxPayload)}: let it make smaller ones`;
      this.#host.tooLarge(what);
      return;
    }
    // The outcome does not matter, because the protocols tolerate message loss.
    if (guard.admits(to)) transport.send(to, options.channel, bytes);
    else guard.hold(to, () => transport.send(to, options.channel, bytes));
  }

  receive(from: NodeId, body: Uint8Array): void {
    const { codec, guard } = this.#host;
    let message: M;
    try {
      message = codec.decode(body);
    } catch (error) {
      this.#refuse(from, error);
      return;
    }
    if (guard.admits(from)) this.#host.step(from, message);
    else guard.hold(from, () => this.#host.step(from, message));
  }

  #refuse(from: NodeId, error: unknown): void {
    const { id, options } = this.#host;
    this.refused++;
    if (nodeEvents.refused.active) nodeEvents.refused.publish({ node: id, from, error });
    // Once for each peer: one that does not belong here sends many.
    if (this.#refusedPeers.has(from)) return;
    this.#refusedPeers.add(from);
    options.report(error, `node ${describeValue(id)} refuses messages of ${describeValue(from)}`);
  }
}
