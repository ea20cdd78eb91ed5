/** How a part hears notifications without being given a listener: a database may offer a connection beside its pool. */
import type { Runtime } from '@quorate/runtime';

/** A listener whose connection takes no place in the user's pool. */
export interface OwnListener {
  /** As that of `PgListener`. */
  listen(
    channel: string,
    hear: (payload: string) => void,
    options: { readonly missed: () => void },
  ): Promise<unknown>;
  /** Ends the listening and the connection. */
  close(): Promise<void>;
}

/** `onLost` is called whenever the connection is lost or cannot be made. The listener goes on trying. */
export type OpenListener = (runtime: Runtime, onLost: () => void) => OwnListener;

/** The member of a database or driver that opens an {@link OwnListener}. */
export const OPEN_LISTENER = Symbol.for('@quorate/sql#openListener');

/** Has the member {@link OPEN_LISTENER}, or not. */
export interface ListenerSource {
  [OPEN_LISTENER]?: OpenListener | undefined;
}

/** The way to open a listener on the server of `db`, if its driver has one. */
export function listenerSourceOf(db: object): OpenListener | undefined {
  return (db as ListenerSource)[OPEN_LISTENER];
}
