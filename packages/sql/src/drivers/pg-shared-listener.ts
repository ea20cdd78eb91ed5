/**
 * The listener beside a user's pool of `pg`: one connection for all parts and schemas on that pool, from the first subscription
 * until the last has ended. Where that connection would be missed by the pool, there is none, and the parts poll.
 */
import { describeError, randomId, systemRuntime } from '@quorate/runtime';
import { CLOSE_GRACE_MS, detached, processWide, settleWithin, withDeadline } from '@quorate/runtime/internal';
import { SqlError } from '@quorate/sql';
import { type HintReceiver, REST_MS, type SharedListener } from '@quorate/sql/internal';
import type { PgPool, PgPoolClient } from './pg-client.js';
import { ListenerPool } from './pg-listener-pool.js';
import { ListenUnavailableError, type PgListener, pgListener } from './pg-listener.js';
import { CONNECT_MS, type CopyablePool, copyPool, isCopyable } from './pg-second-pool.js';

/** The parts poll now and then anyway, so a silent connection only delays them. */
const PING_MS = 30_000;
/** The idle schemas of a pool together poll about three times a second. */
const REST = { perSchemaMs: 300, maxMs: 60_000 };

const listeners = /* @__PURE__ */ processWide(
  'sql#sharedListeners',
  () => new WeakMap<PgPool, SharedListener>(),
);

/** The listener on `extraPool`, or else on a copy of `pool`; undefined if there is neither. */
export function sharedListener(pool: PgPool, extraPool: PgPool | undefined): SharedListener | undefined {
  const connections =
    extraPool !== undefined
      ? givenConnections(extraPool)
      : isCopyable(pool)
        ? copiedConnections(pool)
        : undefined;
  if (connections === undefined) return undefined;
  const listener = listeners.get(extraPool ?? pool) ?? new PoolListener(connections);
  listeners.set(extraPool ?? pool, listener);
  return listener;
}

/** Opens a pool for the listener. `onError` gets those of its failures that are no outage of the whole server. */
type OpenConnections = (onError: (error: unknown) => void) => {
  readonly pool: PgPool;
  readonly end: () => Promise<void>;
};

/** `pool`, with another way to connect. */
function connecting(pool: PgPool, connect: () => Promise<PgPoolClient>): PgPool {
  return Object.assign(Object.create(pool) as PgPool, { connect, on: () => undefined });
}

function connectOrTell(pool: PgPool, onError: (error: unknown) => void): Promise<PgPoolClient> {
  const connected = (async () => pool.connect())();
  connected.catch(onError);
  return connected;
}

function givenConnections(pool: PgPool): OpenConnections {
  return (onError) => ({
    pool: connecting(pool, () => connectOrTell(pool, onError)),
    end: () => Promise.resolve(),
  });
}

function copiedConnections(pool: CopyablePool): OpenConnections {
  return (onError) => {
    // The second connection sends the test notification, and ends right after it.
    const copy = copyPool(pool, { max: 2, idleTimeoutMillis: 1 });
    const connect = async (): Promise<PgPoolClient> => {
      if (copy.totalCount === 0 && !(await hasRoomBeside(pool)))
        throw new ListenUnavailableError('a further connection may be one that the pool needs');
      return connectOrTell(copy, onError);
    };
    return { pool: connecting(copy, connect), end: () => copy.end() };
  };
}

const HAS_ROOM = `select 1 as found from pg_roles
  where rolname = session_user and pg_backend_pid() = coalesce($1::bigint, pg_backend_pid()) and rolconnlimit not between 0 and $2::float8`;

/** False if the role may have no more connections than the pool, and behind a pooler, which gives its clients made-up process ids. */
async function hasRoomBeside(pool: CopyablePool): Promise<boolean> {
  const lender = new ListenerPool(pool, systemRuntime);
  const client: PgPoolClient & { readonly processID?: number } = await lender.borrow(CONNECT_MS);
  try {
    const limit = { timeoutMs: CONNECT_MS, what: 'asking for the limits of connections' };
    const { rows } = await withDeadline(systemRuntime, limit, () =>
      client.query(HAS_ROOM, [client.processID, pool.options.max]),
    );
    client.release();
    return rows.length > 0;
  } catch (error) {
    lender.destroy(client);
    throw error;
  }
}

interface Subscription {
  readonly receiver: HintReceiver;
  hasBeenWarned: boolean;
}

class PoolListener implements SharedListener {
  readonly #open: OpenConnections;
  readonly #channels = new Map<string, Set<Subscription>>();
  /** Follows the hint in a payload that was delivered here already. */
  readonly #mark = randomId(systemRuntime).slice(0, 12);
  #current: { readonly listener: PgListener; readonly end: () => Promise<void> } | undefined;
  #restMs = REST_MS;

  constructor(open: OpenConnections) {
    this.#open = open;
  }

  get restMs(): number {
    return this.#restMs;
  }

  subscribe(channel: string, receiver: HintReceiver): () => Promise<void> {
    const subscription = { receiver, hasBeenWarned: false };
    const ofChannel = this.#channels.get(channel) ?? new Set();
    this.#channels.set(channel, ofChannel.add(subscription));
    this.#countSchemas();
    const { listener, end } = (this.#current ??= this.#connect());
    const ending = new AbortController();
    const listening = detached(() => this.#listen(listener, channel, subscription, ending.signal));
    return async () => {
      if (!ofChannel.delete(subscription)) return;
      if (ofChannel.size === 0) this.#channels.delete(channel);
      this.#countSchemas();
      ending.abort();
      if (this.#channels.size > 0) return (await listening)?.();
      this.#current = undefined;
      await listener.close();
      await settleWithin(systemRuntime, CLOSE_GRACE_MS, end());
    };
  }

  deliver(channel: string, hint: string): string {
    for (const { receiver } of this.#channels.get(channel) ?? []) receiver.onHint(hint);
    return `${hint} ${this.#mark}`;
  }

  /** Resolves with the function that ends the listening, unless it never began. */
  async #listen(
    listener: PgListener,
    channel: string,
    subscription: Subscription,
    signal: AbortSignal,
  ): Promise<(() => Promise<void>) | undefined> {
    const { receiver } = subscription;
    const onPayload = (payload: string): void => {
      const [hint = '', mark] = payload.split(' ');
      if (mark !== this.#mark) receiver.onHint(hint);
    };
    const inForce = (): void => {
      subscription.hasBeenWarned = false;
      if (!signal.aborted) receiver.onListening(true);
    };
    try {
      const stop = await listener.listen(channel, onPayload, { missed: inForce, signal });
      inForce();
      return stop;
    } catch (error) {
      if (!signal.aborted && !(error instanceof ListenUnavailableError)) warn(subscription, error);
      return undefined;
    }
  }

  #connect(): { readonly listener: PgListener; readonly end: () => Promise<void> } {
    const all = (): Subscription[] =>
      this.#current?.end === end ? [...this.#channels.values()].flatMap((some) => [...some]) : [];
    const { pool, end } = this.#open((error) => {
      for (const subscription of all()) warn(subscription, error);
    });
    const onLost = (): void => {
      for (const { receiver } of all()) receiver.onListening(false);
    };
    return { listener: pgListener(pool, { pingMs: PING_MS, onError: onLost }), end };
  }

  #countSchemas(): void {
    const schemas = new Set(Array.from(this.#channels.keys(), (channel) => channel.replace(/[^.]*$/, '')));
    this.#restMs = Math.min(Math.max(REST_MS, schemas.size * REST.perSchemaMs), REST.maxMs);
  }
}

function warn(subscription: Subscription, cause: unknown): void {
  if (subscription.hasBeenWarned) return;
  subscription.hasBeenWarned = true;
  subscription.receiver.onError(
    new SqlError(
      'LISTENER_CANNOT_CONNECT',
      `the connection for notifications cannot be made (${describeError(cause)}); give pgDatabase an extraPool that works, or set pollMs`,
      { cause },
    ),
  );
}
