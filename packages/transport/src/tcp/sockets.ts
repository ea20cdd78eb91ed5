import { X509Certificate } from 'node:crypto';
import { connect, createServer, type Server, type Socket } from 'node:net';
import {
  connect as tlsConnect,
  createSecureContext,
  createServer as createTlsServer,
  type SecureContextOptions,
} from 'node:tls';
import { describeError, InvalidOptionError, QuorateError, type Runtime } from '@quorate/runtime';
import { isBytes } from '@quorate/runtime/internal';
import type { PeerAddress, TcpTlsOptions } from './options.js';

/** How long a refused connection may take to deliver its last bytes. */
export const FAREWELL_MS = 1_000;

/** The link could not listen on its address. Nothing was started. Code `LISTEN_FAILED`. */
export class TcpListenError extends QuorateError {
  static override readonly brand: string = '@quorate/transport#TcpListenError';

  readonly host: string;
  readonly port: number;

  constructor(host: string, port: number, cause: NodeJS.ErrnoException) {
    const hint =
      cause.code === 'EADDRINUSE'
        ? 'another process listens there; choose another port, or 0 for a free one'
        : cause.message;
    super('LISTEN_FAILED', `cannot listen on ${host}:${port} (${cause.code ?? 'unknown'}): ${hint}`, {
      cause,
    });
    this.host = host;
    this.port = port;
  }
}

/** Events of a listening server. */
export interface ServerEvents {
  /** A connection arrived, before any TLS. Destroy it to reject it. */
  connection(socket: Socket): void;
  /** The connection is ready for the link's handshake. With TLS the socket is a different one than before. */
  accept(socket: Socket): void;
  /** The TLS handshake failed. */
  tlsFailed(socket: Socket, error: Error): void;
}

/** Listens with TLS, or without. Rejects with {@link TcpListenError}. */
export function listen(
  { host, port }: PeerAddress,
  tls: SecureContextOptions | undefined,
  handshakeTimeoutMs: number,
  events: ServerEvents,
): Promise<Server> {
  const accept = (socket: Socket): void => {
    events.accept(socket);
  };
  let server: Server;
  if (tls === undefined) {
    server = createServer({ noDelay: true }, accept);
  } else {
    // The handshake of the link checks the certificate, so that both ends learn why it was rejected.
    const trust = { requestCert: true, rejectUnauthorized: false };
    server = createTlsServer(
      { ...tls, ...trust, handshakeTimeout: handshakeTimeoutMs, noDelay: true },
      accept,
    );
    server.on('tlsClientError', (error: Error, socket: Socket) => {
      events.tlsFailed(socket, error);
    });
  }
  // Comes before the listener of TLS or `accept`.
  server.prependListener('connection', (socket: Socket) => {
    events.connection(socket);
  });
  return new Promise((resolve, reject) => {
    const failed = (error: Error): void => {
      reject(new TcpListenError(host, port, error));
    };
    server.once('error', failed);
    server.listen({ host, port }, () => {
      server.off('error', failed);
      // A failed accept (too many open files) concerns that connection; the server goes on.
      server.on('error', () => {});
      resolve(server);
    });
  });
}

/** Node's own time for one address of a host name, before it tries the next. */
const FIRST_ADDRESS_MS = 250;

/**
 * How long one address of a host name may take to answer before the next one is tried. Node gives up an address for good
 * then, so this time doubles with each attempt up to the whole `connectTimeoutMs`, and then starts over: in the end both
 * a distant address and one behind an unreachable one are connected to.
 */
export function addressTimeoutMs(attempt: number, connectTimeoutMs: number): number {
  const steps = 1 + Math.max(0, Math.ceil(Math.log2(connectTimeoutMs / FIRST_ADDRESS_MS)));
  const timeoutMs = Math.min(connectTimeoutMs, FIRST_ADDRESS_MS * 2 ** (attempt % steps));
  return Math.min(Math.ceil(timeoutMs), 2 ** 31 - 1);
}

/** Starts to connect; `ready` is called when the link's handshake can begin. */
export function connectTo(
  { host, port }: PeerAddress,
  tls: SecureContextOptions | undefined,
  autoSelectFamilyAttemptTimeout: number,
  ready: () => void,
): Socket {
  const target = { host, port, autoSelectFamilyAttemptTimeout };
  if (tls === undefined) return connect({ ...target, noDelay: true }).once('connect', ready);
  const socket = tlsConnect({
    ...tls,
    ...target,
    // As for the server.
    rejectUnauthorized: false,
    // The node's name is checked instead, once the other end has told it.
    checkServerIdentity: () => undefined,
    ...(SERVER_NAME.test(host) ? { servername: host } : {}),
  });
  return socket.setNoDelay(true).once('secureConnect', ready);
}

/** A server name for TLS: a host name, not an address. */
const SERVER_NAME = /^(?=.*[A-Za-z])[A-Za-z0-9.-]+$/;

const CERTIFICATE = /-----BEGIN [A-Z0-9 ]*CERTIFICATE-----/;

/** Converts the options for OpenSSL. Throws `InvalidOptionError` if OpenSSL rejects them. */
export function secureContext(tls: TcpTlsOptions): SecureContextOptions {
  const { ca, cert, key, passphrase, minVersion = 'TLSv1.3' } = tls;
  const pem = (part: string | Uint8Array): string | Buffer =>
    typeof part === 'string' ? part : Buffer.from(part);
  const authorities = typeof ca === 'string' || isBytes(ca) ? [ca] : ca;
  // OpenSSL skips whatever is not a certificate, and then trusts nobody.
  if (!authorities.some((one) => CERTIFICATE.test(pem(one).toString())))
    throw new InvalidOptionError(
      'auth.tls.ca',
      'text without a certificate',
      'the PEM text of a certificate, as readFileSync gives it, and not its path',
    );
  for (const one of authorities) checkWhole('auth.tls.ca', pem(one).toString());
  checkWhole('auth.tls.cert', pem(cert).toString());
  const options: SecureContextOptions = {
    ca: authorities.map(pem),
    cert: pem(cert),
    key: pem(key),
    minVersion,
    ...(passphrase === undefined ? {} : { passphrase }),
  };
  try {
    createSecureContext(options);
  } catch (error) {
    // The error must not contain the key or the passphrase.
    throw new InvalidOptionError(
      'auth.tls',
      describeError(error),
      'PEM text of authorities, a certificate and its key',
    );
  }
  return options;
}

/** The PEM text of each certificate in a file. */
export function certificateBlocks(text: string): string[] {
  return text.split(/(?=-----BEGIN )/).filter((block) => CERTIFICATE.test(block));
}

/** Refuses a file that is cut off or damaged. OpenSSL would stop reading there without an error. */
function checkWhole(option: string, text: string): void {
  const refusal = (found: string): Error =>
    new InvalidOptionError(option, found, 'whole certificates; read the file again once it is written');
  if (/(?:^|\n)-{1,5}(?:B[A-Z0-9 ]*-{0,4})?$/.test(text)) throw refusal('text that ends within a marker');
  for (const [index, block] of certificateBlocks(text).entries())
    try {
      new X509Certificate(block);
    } catch {
      throw refusal(`text whose certificate ${String(index + 1)} is cut off or damaged`);
    }
}

/** The other end's address and port, for people. */
export function remoteOf(socket: Socket): string {
  return `${socket.remoteAddress ?? 'unknown'}:${socket.remotePort ?? 0}`;
}

/**
 * Closes a connection in order: sends the queued bytes and the end of the stream, then waits for that of the other end,
 * so that no reset overtakes the last bytes. Cuts the connection after `drainMs`. The socket must be read meanwhile.
 */
export function closeGently(socket: Socket, drainMs: number, runtime: Runtime): Promise<void> {
  return new Promise((resolve) => {
    if (socket.closed) {
      resolve();
      return;
    }
    const cut = runtime.setTimer(drainMs, () => {
      socket.destroy();
    });
    socket.once('close', () => {
      cut.cancel();
      resolve();
    });
    socket.once('end', () => {
      socket.destroySoon();
    });
    socket.end();
  });
}
