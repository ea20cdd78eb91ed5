/**
 * Membership, values and broadcasts by gossip.
 *
 * @packageDocumentation
 */
export {
  type Gossip,
  type GossipBroadcast,
  gossipEvents,
  type GossipMember,
  type GossipOptions,
  type GossipRefusedEvent,
} from './gossip/contract.js';
export { joinGossip } from './gossip/gossip.js';
export { type Datagrams, udp, type UdpOptions } from './gossip/udp.js';
export type { SharedSecret } from './tcp/options.js';
