/** The addresses that a TCP link dials: those that its owner lists, and those that it learns from peers. */
import { isIP } from 'node:net';
import type { AddressBook, NodeId } from '../contract.js';
import { type PeerAddress, splitAddress, type TcpSettings } from './options.js';

/** The link as its address book sees it. */
export interface AddressBookHost {
  /** The address on which the link accepts connections. */
  listening(): PeerAddress | undefined;
  /** The IP address from which a connected peer's packets arrive. */
  remoteHost(peer: NodeId): string | undefined;
  /** Dials this address from now on. Without one the link stops dialling, and keeps the present session. */
  dial(peer: NodeId, address: PeerAddress | undefined): void;
}

const ANY_HOST = new Set(['0.0.0.0', '::']);

export class TcpAddresses implements AddressBook {
  readonly #learned = new Map<NodeId, PeerAddress>();
  #listed: ReadonlyMap<NodeId, PeerAddress>;

  constructor(
    private readonly settings: TcpSettings,
    private readonly link: AddressBookHost,
  ) {
    this.#listed = settings.peers;
  }

  /** Replaces the listed peers, and returns those that are no longer listed. */
  list(peers: ReadonlyMap<NodeId, PeerAddress>): readonly NodeId[] {
    const removed = [...this.#listed.keys()].filter((id) => !peers.has(id));
    this.#listed = peers;
    for (const [id, address] of peers) {
      this.#learned.delete(id);
      this.link.dial(id, address);
    }
    return removed;
  }

  get(node: NodeId): string | undefined {
    const own = node === this.settings.self ? this.link.listening() : undefined;
    const address = this.#listed.get(node) ?? this.#learned.get(node) ?? own;
    if (address === undefined) return undefined;
    return `${isIP(address.host) === 6 ? `[${address.host}]` : address.host}:${String(address.port)}`;
  }

  isListed(peer: NodeId): boolean {
    return this.#listed.has(peer);
  }

  learn(peer: NodeId, text: string): void {
    const { acceptUnknown, self } = this.settings;
    const given = splitAddress(text);
    // Without `acceptUnknown`, the list says who may connect, and a peer must not extend it.
    if (given === undefined || !acceptUnknown || peer === self || this.isListed(peer)) return;
    const host = ANY_HOST.has(given.host) ? this.link.remoteHost(peer) : given.host;
    if (host === undefined) return;
    const address = { host: host.replace(/^::ffff:(?=\d+\.)/, ''), port: given.port };
    this.#learned.set(peer, address);
    this.link.dial(peer, address);
  }

  forget(peer: NodeId): void {
    if (this.#learned.delete(peer)) this.link.dial(peer, undefined);
  }
}
