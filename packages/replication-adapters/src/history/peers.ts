import { abortable, deadline } from '@quorate/runtime';
import { type Transport, TransportError } from '@quorate/transport';
import type { PeerTrust } from './peer-trust.js';

/** A transport that only reaches nodes of the same history. To a node, all others are down. */
export type Peers = Pick<
  Transport,
  'self' | 'runtime' | 'capabilities' | 'peers' | 'request' | 'respond' | 'subscribe'
> & {
  /** Sends a message to those of `to` that are trusted. */
  broadcast(channel: string, body: Uint8Array, to: readonly string[]): void;
};

/** Limits a node's transport to the peers that it trusts. */
export function peersOf(transport: Transport, membership: PeerTrust): Peers {
  const { self, runtime, capabilities } = transport;
  const untrusted = (peer: string): TransportError =>
    new TransportError('PEER_DOWN', `${self} and ${peer} do not know that they share a history`, {
      definite: true,
      peer,
    });
  /** A message cannot wait. It is dropped, and the next one finds the peer known. */
  const mayPass = (peer: string): boolean => {
    if (membership.trusts(peer)) return true;
    if (membership.handshakeOf(peer) === undefined) void membership.greet(peer);
    return false;
  };
  return {
    self,
    runtime,
    capabilities,
    peers: () => transport.peers(),
    broadcast(channel, body, to) {
      transport.broadcast(channel, body, to.filter(mayPass));
    },
    subscribe: (channel, handle) =>
      transport.subscribe(channel, (message) => {
        if (mayPass(message.from)) handle(message);
      }),
    async request(to, channel, body, options) {
      if (membership.trusts(to)) return transport.request(to, channel, body, options);
      using limit = deadline(runtime, options.timeoutMs, { signal: options.signal });
      if (!(await abortable(membership.meet(to, limit.signal), limit.signal).catch(() => false)))
        throw untrusted(to);
      return await transport.request(to, channel, body, { ...options, timeoutMs: limit.remainingMs() });
    },
    respond: (channel, handle) =>
      transport.respond(channel, (request) => {
        const { from, signal } = request;
        if (membership.trusts(from)) return handle(request);
        return membership.meet(from, signal).then((isTrusted) => {
          if (!isTrusted) throw untrusted(from);
          return handle(request);
        });
      }),
  };
}
