import type { LockMode } from '@quorate/distributed-lock';
import { createHash } from 'node:crypto';
import { Cancellation } from '../cancellation.js';
import { lua } from '../lua.gen.js';
import { addressOf, type RedisClient } from './client.js';
import { shareWrites } from './shared-writes.js';

/** A Lua script, and the digest by which a server knows it once it has run it. */
export interface Script {
  readonly text: string;
  readonly digest: string;
}

function script(name: keyof typeof lua, shortcut?: keyof typeof lua): Script {
  // Lua defines the functions of the prelude on each call. The shortcut comes before them.
  const parts = shortcut === undefined ? [] : [lua[shortcut]];
  const text = [...parts, lua['redis-prelude'], lua[name]].join('\n');
  return { text, digest: createHash('sha1').update(text).digest('hex') };
}

/** One script for each operation on a lock. */
export const scripts = Object.freeze({
  claim: script('redis-claim', 'redis-claim-free'),
  convert: script('redis-convert'),
  renew: script('redis-renew'),
  release: script('redis-release', 'redis-release-alone'),
  inspect: script('redis-inspect'),
});

/** Modes as the scripts name them. */
export const MODE_LETTERS: Readonly<Record<LockMode, string>> = { exclusive: 'e', shared: 's', permits: 'p' };

/** Stands in for the channel of a claim that does not wait. */
export const NO_WAIT = '-';

/** The name of a lock on the server. A cluster places it by the part in braces, so the key must not contain any. */
export function lockName(prefix: string, key: string): string {
  return `${prefix}{${key.replaceAll(/[%{}]/g, encodeURIComponent)}}`;
}

/** Runs scripts on one client. There is one runner for each client. */
export class ScriptRunner {
  static readonly #runners = new WeakMap<RedisClient, ScriptRunner>();

  /**
   * The number of connections that the client has lost. The client repeats unanswered commands, so a script may have
   * run twice if a connection was lost during its call.
   */
  losses = 0;
  /** Cancelled when the client fails to connect; a new one once it has succeeded. */
  #away = new Cancellation();
  #wasReady: boolean;
  #hasChecked = false;
  readonly #client: RedisClient;

  static of(client: RedisClient): ScriptRunner {
    let runner = ScriptRunner.#runners.get(client);
    if (runner === undefined) {
      runner = new ScriptRunner(client);
      ScriptRunner.#runners.set(client, runner);
    }
    return runner;
  }

  private constructor(client: RedisClient) {
    this.#client = client;
    this.#wasReady = client.status === 'ready';
    const countLosses = (one: RedisClient): unknown => one.on('close', () => this.losses++);
    countLosses(client);
    if ('nodes' in client) {
      for (const node of client.nodes('all')) countLosses(node);
      client.on('+node', (node) => countLosses(node as RedisClient));
      return;
    }
    client.on('ready', () => {
      this.#wasReady = true;
      if (this.#away.isCancelled) this.#away = new Cancellation();
    });
    client.on('close', () => {
      // The first close ends a connection, and each later one an attempt to connect again.
      if (!this.#wasReady) this.#away.cancel(new UnreachableError(addressOf(client), client.stream?.errored));
      this.#wasReady = false;
    });
  }

  /**
   * Runs a script, or rejects as soon as it is clear that the server cannot be reached. The client by itself would keep
   * the command until it is connected again.
   */
  runIfReachable(script: Script, lock: string, args: readonly string[]): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.#away.throwIfCancelled();
      const ignoreAway = this.#away.onCancel(reject);
      void this.run(script, lock, args).then(resolve, reject).then(ignoreAway);
    });
  }

  async run({ text, digest }: Script, lock: string, args: readonly string[]): Promise<unknown> {
    if (!this.#hasChecked) void this.#warnOfEviction();
    this.#shareWrites();
    try {
      return await this.#client.evalsha(digest, 1, lock, ...args);
    } catch (error) {
      if (!isUnknownScript(error)) throw error;
      return await this.#client.eval(text, 1, lock, ...args);
    }
  }

  /** Resolves with whether the field was there. */
  async deleteField(lock: string, field: string): Promise<boolean> {
    this.#shareWrites();
    // With its option `stringNumbers` the client answers with text.
    return String(await this.#client.hdel(lock, field)) === '1';
  }

  /**
   * Runs a script that answers with a number, and waits until its writes are on replicas. `WAIT` counts the writes of its
   * own connection, so both commands go to one node in one pipeline.
   */
  async runAndWait(
    { text, digest }: Script,
    lock: string,
    args: readonly string[],
    { replicas, timeoutMs }: { readonly replicas: number; readonly timeoutMs: number },
  ): Promise<number> {
    const run = async (isKnown: boolean): Promise<number> => {
      const pipeline = this.#client.pipeline();
      if (isKnown) pipeline.evalsha(digest, 1, lock, ...args);
      else pipeline.eval(text, 1, lock, ...args);
      pipeline.wait(replicas, timeoutMs);
      const [script, replicated] = (await pipeline.exec()) ?? [];
      const error = script?.[0] ?? replicated?.[0];
      if (error) throw error;
      const [answer, found] = [Number(script?.[1]), Number(replicated?.[1])];
      if (answer <= 0 || found >= replicas) return answer;
      throw new LackingReplicasError(replicas, found, timeoutMs);
    };
    try {
      return await run(true);
    } catch (error) {
      if (!isUnknownScript(error)) throw error;
      return run(false);
    }
  }

  /** Warns once if the server may evict locks to free memory. */
  async #warnOfEviction(): Promise<void> {
    this.#hasChecked = true;
    // The user of the client may lack the right to ask.
    const memory = await this.#client.info('memory').catch(() => '');
    const policy = /^maxmemory_policy:(\S+)/m.exec(String(memory))?.[1] ?? 'noeviction';
    if (policy === 'noeviction') return;
    process.emitWarning(
      `Redis may evict locks that are held: its maxmemory-policy is ${policy}, and must be noeviction`,
      { code: 'QUORATE_LOCK_EVICTION' },
    );
  }

  #shareWrites(): void {
    if (!('nodes' in this.#client)) shareWrites(this.#client);
  }
}

/** Too few replicas have the grant. The core claims again. */
class LackingReplicasError extends Error {
  constructor(wanted: number, found: number, timeoutMs: number) {
    super(`${String(found)} of ${String(wanted)} replicas confirmed within ${String(timeoutMs)} ms`);
    this.name = 'LackingReplicasError';
  }
}

/** The client cannot connect. Its commands would wait. */
class UnreachableError extends Error {
  constructor(address: string, cause: Error | null | undefined) {
    super(`cannot connect to Redis at ${address}`, { cause: cause ?? undefined });
    this.name = 'UnreachableError';
  }
}

function isUnknownScript(error: unknown): boolean {
  return error instanceof Error && /^NOSCRIPT|NoScriptError/.test(error.message);
}
