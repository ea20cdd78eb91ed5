import type { AddressInfo, Server, Socket } from 'node:net';
import { type SecureContextOptions, Server as TlsServer } from 'node:tls';
import { type HandshakeContext, type HandshakeEvents, TcpHandshake } from './handshake.js';
import type { PeerAddress } from './options.js';
import { listen, remoteOf } from './sockets.js';

/**
 * How many accepted connections may be in their handshake at a time. A further one takes the place of the oldest. Members
 * need a few round trips only, so silent strangers cannot keep them out.
 */
const MAX_PENDING_HANDSHAKES = 256;

/** The parts of the link that the acceptor uses; the events are those of every handshake. */
export interface AcceptorHost extends HandshakeEvents {
  context(): HandshakeContext;
  /** A socket was opened; the link closes it in the end. */
  track(socket: Socket): void;
}

/** An accepted connection before its session begins. */
interface Newcomer {
  readonly socket: Socket;
  handshake: TcpHandshake | undefined;
}

/** Accepts connections and carries out their handshakes. */
export class Acceptor {
  readonly #host: AcceptorHost;
  /** By the other end's address and port, oldest first. */
  readonly #newcomers = new Map<string, Newcomer>();
  #server: Server | undefined;
  #closed = false;

  constructor(host: AcceptorHost) {
    this.#host = host;
  }

  async listen(address: PeerAddress, tls: SecureContextOptions | undefined): Promise<void> {
    this.#server = await listen(address, tls, this.#host.context().handshakeTimeoutMs, {
      connection: (socket) => {
        if (this.#closed) socket.destroy();
        else this.#admit(socket);
      },
      accept: (socket) => {
        if (socket.destroyed || this.#closed) socket.destroy();
        else this.#accept(socket);
      },
      tlsFailed: (socket, { message }) => {
        const remote = remoteOf(socket);
        this.#host.failed({
          by: 'network',
          code: 'unauthenticated',
          text: message,
          claimed: undefined,
          remote,
        });
      },
    });
  }

  address(): PeerAddress | undefined {
    const address = this.#server?.address() as AddressInfo | null | undefined;
    return address ? { host: address.address, port: address.port } : undefined;
  }

  /** Uses other certificates from the next connection on. */
  setTls(tls: SecureContextOptions): void {
    if (this.#server instanceof TlsServer) this.#server.setSecureContext(tls);
  }

  /** Refuses new connections and those in their handshake. Resolves when all of the server's connections are closed. */
  close(): Promise<void> {
    this.#closed = true;
    const server = this.#server;
    const closed = new Promise<void>((resolve) => {
      if (server === undefined) resolve();
      else server.close(() => resolve());
    });
    for (const { handshake } of this.#newcomers.values()) {
      handshake?.refuse('closing', 'this node is shutting down');
    }
    return closed;
  }

  #admit(socket: Socket): void {
    const [oldest] = this.#newcomers;
    if (oldest !== undefined && this.#newcomers.size >= MAX_PENDING_HANDSHAKES) {
      const [remote, { handshake, socket: silent }] = oldest;
      handshake?.refuse('busy', 'too many handshakes are in progress, and this one has taken longest');
      silent.destroy();
      this.#newcomers.delete(remote);
    }
    const remote = remoteOf(socket);
    const newcomer: Newcomer = { socket, handshake: undefined };
    this.#newcomers.set(remote, newcomer);
    socket.once('close', () => {
      if (this.#newcomers.get(remote) === newcomer) this.#newcomers.delete(remote);
    });
    this.#host.track(socket);
  }

  /** With TLS the socket is a different one than the newcomer's, with the same address and port at the other end. */
  #accept(socket: Socket): void {
    const remote = remoteOf(socket);
    const handshake = new TcpHandshake(this.#host.context(), socket, {
      authenticated: (peer) => this.#host.authenticated(peer),
      established: (connection) => {
        this.#newcomers.delete(remote);
        this.#host.established(connection);
      },
      failed: (failure) => this.#host.failed(failure),
    });
    const newcomer = this.#newcomers.get(remote);
    if (newcomer !== undefined) newcomer.handshake = handshake;
  }
}
