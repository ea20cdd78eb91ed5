// The parts that hold an HTTP response, each on a target that a test can change, flood or silence.
import type { RequestListener } from 'node:http';
import { getRequestListener } from '@hono/node-server';
import type { Backend } from '@quorate/config-and-naming';
import { openConfig } from '@quorate/config-and-naming';
import { configHandler, grantAccess } from '@quorate/config-and-naming/http';
import { memoryBackend } from '@quorate/config-and-naming/memory';
import { memoryBackend as memoryLocks } from '@quorate/distributed-lock/memory';
import { createInspector, type Inspector, type Panel } from '@quorate/inspector';
import { deferred, sleep, systemRuntime } from '@quorate/runtime';
import Database from 'better-sqlite3';
import { sharedQuorate } from 'quorate';
import { z } from 'zod';

export const TOKEN = 'a-token-for-the-tests';

export interface Served {
  readonly listener: RequestListener;
  readonly path: string;
  readonly token: string;
  /** The step that the manual asks for before the server closes. */
  readonly beforeServer?: () => Promise<void>;
  readonly close: () => Promise<unknown>;
}

/** The database behind a stream. */
export class Target {
  text = 'first';
  /** Tells the member that `text` has changed. */
  notify: () => Promise<unknown> = () => Promise.resolve();
  /** Whether the stream waits for its reader. */
  isBlocked: () => boolean = () => false;
  #hanging: ReturnType<typeof deferred<void>> | undefined;

  /** Runs before each read. */
  async read(): Promise<void> {
    this.#hanging?.resolve();
    if (this.#hanging) await new Promise(() => undefined);
  }

  change(text: string): Promise<unknown> {
    this.text = text;
    return this.notify();
  }

  /** Resolves when a read hangs. */
  async hang(): Promise<void> {
    this.#hanging = deferred();
    await this.change('unread');
    await this.#hanging.promise;
  }

  /** Changes until the buffers of the connection are full. */
  async flood(): Promise<void> {
    for (let round = 0, blocked = 0; blocked < 20; round++) {
      await this.change(String(round).padEnd(50_000, 'x'));
      await sleep(systemRuntime, 2);
      blocked = this.isBlocked() ? blocked + 1 : 0;
    }
  }
}

function observed(target: Target, listener: RequestListener): RequestListener {
  return (request, response) => {
    target.isBlocked = () => response.writableLength > 0;
    listener(request, response);
  };
}

function panelOn(target: Target): Panel {
  const read = async () => {
    await target.read();
    return {
      rows: Array.from({ length: 50 }, (_, id) => ({ id: String(id), cells: { text: target.text } })),
    };
  };
  return { name: 'Orders', columns: ['text'], refreshMs: 5, read };
}

const PAGE = { path: '/?panel=Orders', token: TOKEN };
export const nodeListener = (fetch: Parameters<typeof getRequestListener>[0]) =>
  getRequestListener(fetch, { overrideGlobalObjects: false }) as RequestListener;

function inspectorOn(mount: (inspector: Inspector) => Pick<Served, 'listener' | 'beforeServer'>) {
  return (target: Target): Promise<Served> => {
    const inspector = createInspector({ token: TOKEN, panels: [panelOn(target)] });
    const { listener, ...rest } = mount(inspector);
    return Promise.resolve({
      ...PAGE,
      ...rest,
      listener: observed(target, listener),
      close: inspector.close,
    });
  };
}

function watchOn(path: string, write: (backend: Backend, text: string) => Promise<unknown>) {
  return async (target: Target): Promise<Served> => {
    const memory = memoryBackend();
    const backend: Backend = { ...memory, get: (...given) => target.read().then(() => memory.get(...given)) };
    const token = await grantAccess(memory, { name: 'ann', role: 'reader', namespaces: ['*'] });
    await (target.notify = () => write(memory, target.text))();
    const handler = configHandler({ backend, timeoutMs: 600_000 });
    return { listener: observed(target, handler), path, token, close: () => Promise.resolve() };
  };
}

let services = 0;

export const MEMBERS: Record<string, (target: Target) => Promise<Served>> = {
  "the inspector on Node's server": inspectorOn(({ handler }) => ({ listener: handler })),
  'the inspector on Hono': inspectorOn(({ hono }) => ({ listener: nodeListener((_, env) => hono({ env })) })),
  'the inspector as a route': inspectorOn(({ fetch, close }) => ({
    listener: nodeListener(fetch),
    beforeServer: close,
  })),
  'the route of a shared instance'(target) {
    const shop = sharedQuorate(`shop-${String(services++)}`, () => ({
      db: new Database(':memory:'),
      lockBackend: memoryLocks(),
    }));
    const route = shop.inspectorRoute({ token: TOKEN, panels: [panelOn(target)] });
    const close = () => shop.get().then((q) => q.close());
    return Promise.resolve({
      ...PAGE,
      listener: nodeListener(route),
      beforeServer: () => route.close(),
      close,
    });
  },
  'the watch of a configuration': watchOn('/config/shop/watch', async (backend, text) => {
    await using config = await openConfig({
      backend,
      namespace: 'shop',
      schemas: { text: z.string().default('') },
    });
    await config.publish({ text });
  }),
  'the watch of the registry': watchOn('/naming/watch', (backend, text) =>
    backend.publish([
      {
        key: 'naming/stock/a',
        value: JSON.stringify({ address: 'stock.test', weight: 1, metadata: { text } }),
      },
    ]),
  ),
};
