import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';

/** A TCP relay on loopback whose connections can fall silent, as they do after a fail-over or a NAT time-out. */
export interface CuttingRelay extends AsyncDisposable {
  /** The server's address, through the relay. */
  readonly url: string;
  /** The connections that exist stay open and carry nothing any more; the server sees them end. New ones work. */
  cut(): void;
  /** Holds back all traffic, also of new connections, until `thaw`: a frozen server. */
  freeze(): void;
  thaw(): void;
  /**
   * The client's machine is gone: both ends of its connections stay open and hear nothing, and new ones get no answer. With
   * `after`, this happens once the client has sent bytes that match. Resolves when it has happened.
   */
  vanish(after?: RegExp): Promise<void>;
  /** Ends all connections, the silent ones too. */
  close(): Promise<void>;
}

interface Pair {
  readonly client: Socket;
  readonly server: Socket;
  silent: boolean;
}

/** Starts a relay to the server at `url`, which is an URL or `host:port`. */
export async function cuttingRelay(url: string): Promise<CuttingRelay> {
  const target = new URL(url.includes('://') ? url : `tcp://${url}`);
  const pairs = new Set<Pair>();
  const sockets = new Set<Socket>();
  /** Traffic that waits for a thaw, in order. */
  let held: (() => void)[] | undefined;
  let trigger: { readonly after: RegExp; readonly fired: () => void } | undefined;
  let isGone = false;

  const silence = (): Pair[] => {
    const all = [...pairs];
    for (const pair of all) pair.silent = true;
    pairs.clear();
    return all;
  };
  const disappear = (): void => {
    isGone = true;
    silence();
  };
  const forward = (pair: Pair, from: Socket, to: Socket): void => {
    const pass = (action: () => void): void => {
      const unlessSilent = (): void => {
        if (!pair.silent) action();
      };
      if (held === undefined) unlessSilent();
      else held.push(unlessSilent);
    };
    from.on('data', (bytes: Buffer) => {
      pass(() => {
        to.write(bytes);
        if (from !== pair.client || trigger?.after.test(bytes.toString('latin1')) !== true) return;
        disappear();
        trigger.fired();
      });
    });
    from.on('end', () => {
      pass(() => to.end());
    });
    from.on('close', () => {
      pass(() => {
        pairs.delete(pair);
        to.end();
      });
    });
  };
  const track = (socket: Socket): Socket => {
    sockets.add(socket);
    return socket.on('error', () => undefined).on('close', () => sockets.delete(socket));
  };

  const listener = createServer({ allowHalfOpen: true, noDelay: true }, (client) => {
    track(client);
    if (isGone) return;
    const server = track(connect({ host: target.hostname, port: Number(target.port), noDelay: true }));
    const pair: Pair = { client, server, silent: false };
    pairs.add(pair);
    forward(pair, client, server);
    forward(pair, server, client);
  }).listen(0, '127.0.0.1');
  await once(listener, 'listening');

  const close = async (): Promise<void> => {
    const closed = new Promise((resolve) => listener.close(resolve));
    for (const socket of sockets) socket.destroy();
    await closed;
  };
  return {
    url: url.replace(target.host, `127.0.0.1:${String((listener.address() as AddressInfo).port)}`),
    cut() {
      for (const { server } of silence()) server.destroy();
    },
    freeze() {
      held ??= [];
    },
    thaw() {
      const waiting = held ?? [];
      held = undefined;
      for (const action of waiting) action();
    },
    async vanish(after) {
      if (after === undefined) disappear();
      else await new Promise<void>((fired) => (trigger = { after, fired }));
    },
    close,
    [Symbol.asyncDispose]: close,
  };
}
