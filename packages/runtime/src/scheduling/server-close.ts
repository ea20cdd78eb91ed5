/**
 * Ends a long HTTP response when its server closes. Node's server waits for all its connections, and no event says that it has begun
 * to. So a stream has to poll, in the real time of that server.
 */
import { systemRuntime } from '../system.js';
import { sleep } from './abort.js';

/** The members of Node's `ServerResponse` that are needed here. */
export interface OpenResponse {
  readonly socket?: object | null;
  readonly closed?: boolean;
  shouldKeepAlive: boolean;
  once(event: 'close', listener: () => void): unknown;
  destroy(): unknown;
}

interface HttpServer {
  readonly listening?: boolean;
  getConnections?(callback: (error: Error | null, count: number) => void): unknown;
}

const POLL_MS = 1_000;

/**
 * Calls `end` once the server has stopped listening. A response that is still open a moment later, because its reader is slow, is
 * destroyed. Call it before the head is written. Does nothing under an adapter without a server, as in a serverless function.
 */
export function endWithServer(response: OpenResponse, end: () => void): void {
  const { server } = (response.socket ?? {}) as { readonly server?: HttpServer | null };
  if (server === undefined || server === null || response.closed === true) return;
  // Otherwise the connection would stay open behind the stream.
  response.shouldKeepAlive = false;
  const closed = new AbortController();
  response.once('close', () => closed.abort());
  const pause = (): Promise<void> =>
    sleep(systemRuntime, POLL_MS, { signal: closed.signal, keepAlive: false });
  const watch = async (): Promise<void> => {
    if (server.listening !== true && !(await hasAccepted(server))) return;
    while (server.listening === true) await pause();
    end();
    await pause();
    response.destroy();
  };
  watch().catch(() => undefined);
}

/** Tells a server that is closing from one that never listens, and is handed its connections. Only accepted ones are counted. */
function hasAccepted(server: HttpServer): Promise<boolean> {
  return new Promise((resolve) => {
    if (server.getConnections === undefined) resolve(false);
    else server.getConnections((_, count) => resolve(count > 0));
  });
}
