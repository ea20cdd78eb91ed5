/** The inspector of a shared instance, as a function from a `Request` to a `Response`. */
import { setImmediate } from 'node:timers/promises';
import type { Inspector } from '@quorate/inspector';
import { abortable } from '@quorate/runtime';

/** A route for the inspector, for GET and POST. */
export interface InspectorRoute {
  (request: Request): Promise<Response>;
  /**
   * Ends the streams of open pages, and opens no further ones. Await it before you close your HTTP server, which a route cannot see.
   * The instance keeps running. Idempotent.
   */
  close(): Promise<void>;
}

/** A reload replaces the instance that `get` returns, and each instance gets an inspector of its own. */
export function inspectorRoute<Instance>(
  get: () => Promise<Instance>,
  create: (instance: Instance) => Inspector,
): InspectorRoute {
  const closing = new AbortController();
  let current: { readonly instance: Instance; readonly page: Inspector } | undefined;

  async function answer(request: Request): Promise<Response> {
    try {
      closing.signal.throwIfAborted();
      // A start may wait for its database, and must not keep the server open meanwhile.
      const instance = await abortable(get(), closing.signal);
      closing.signal.throwIfAborted();
      // The old instance has closed its inspector.
      if (current?.instance !== instance) current = { instance, page: create(instance) };
    } catch (error) {
      if (!closing.signal.aborted) throw error;
    }
    return (
      current?.page.fetch(request) ??
      new Response('This inspector was closed.', { status: 503, headers: { connection: 'close' } })
    );
  }

  async function close(): Promise<void> {
    closing.abort();
    await current?.page.close();
    // Lets the server finish the responses. It closes only the connections that are idle when its own close begins.
    await setImmediate();
  }

  return Object.assign(answer, { close });
}
