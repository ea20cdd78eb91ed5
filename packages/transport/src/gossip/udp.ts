import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { isIPv6 } from 'node:net';
import { integerOption, InvalidOptionError, optionNames } from '@quorate/runtime';
import { parseAddress, splitAddress } from '../tcp/options.js';

/** Carries packets between addresses. Packets may be lost, repeated and overtaken. */
export interface Datagrams {
  /** The largest packet, in bytes. */
  readonly maxBytes: number;
  /** Starts to receive. Resolves with the address at which other nodes reach this one. */
  start(receive: (from: string, bytes: Uint8Array) => void): Promise<string>;
  /** Sends a packet, or loses it. Does not throw. */
  send(to: string, bytes: Uint8Array): void;
  close(): Promise<void>;
}

/** Options of {@link udp}. */
export interface UdpOptions {
  /** 0 takes a free port. */
  readonly port: number;
  /** The address to listen on. @defaultValue '127.0.0.1' */
  readonly host?: string;
  /**
   * The address at which other nodes reach this one, as `host:port`.
   * @defaultValue `host` and the port. Must be given if `host` stands for all addresses, such as `0.0.0.0`.
   */
  readonly advertise?: string;
}

/** Fits into one Ethernet frame, with some room for tunnels. */
const MAX_UDP_BYTES = 1_400;

/** Gossip over UDP. `start` rejects if the port is taken. */
export function udp(options: UdpOptions): Datagrams {
  optionNames('udp', options, { port: true, host: true, advertise: true });
  const port = integerOption('port', options.port, { max: 65_535 });
  const { host = '127.0.0.1', advertise } = options;
  if (advertise !== undefined) parseAddress('advertise', advertise);
  else if (host === '0.0.0.0' || host === '::') {
    throw new InvalidOptionError(
      'advertise',
      advertise,
      `the address of this machine, because host is ${host}`,
    );
  }
  return new UdpDatagrams(port, host, advertise);
}

class UdpDatagrams implements Datagrams {
  readonly maxBytes = MAX_UDP_BYTES;
  readonly #socket: Socket;
  #open = false;

  constructor(
    readonly port: number,
    readonly host: string,
    readonly advertise: string | undefined,
  ) {
    this.#socket = createSocket(isIPv6(host) ? 'udp6' : 'udp4');
  }

  async start(receive: (from: string, bytes: Uint8Array) => void): Promise<string> {
    this.#socket.bind(this.port, this.host);
    await once(this.#socket, 'listening'); // rejects on `error`
    this.#open = true;
    // An unreachable receiver is reported here on some systems; gossip notices it by itself.
    this.#socket.on('error', () => undefined);
    this.#socket.on('message', (bytes, { address, port }) => {
      receive(addressOf(address, port), bytes);
    });
    return this.advertise ?? addressOf(this.host, this.#socket.address().port);
  }

  send(to: string, bytes: Uint8Array): void {
    // Addresses come from other nodes, and may be none.
    const address = splitAddress(to);
    if (this.#open && address !== undefined)
      this.#socket.send(bytes, address.port, address.host, () => undefined);
  }

  async close(): Promise<void> {
    if (!this.#open) return;
    this.#open = false;
    const closed = once(this.#socket, 'close');
    this.#socket.close();
    await closed;
  }
}

const addressOf = (host: string, port: number): string =>
  isIPv6(host) ? `[${host}]:${String(port)}` : `${host}:${String(port)}`;
