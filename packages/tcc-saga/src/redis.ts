/**
 * The barrier for participants that keep their data in Redis.
 *
 * @packageDocumentation
 */
import { integerOption, InvalidOptionError, optionNames } from '@quorate/runtime';
import { openRedis, redisScript } from '@quorate/runtime/internal/redis';
import { type BarrierCall, BranchRefused, type CancelBarrierResult, SuspendedError } from '@quorate/tcc-saga';
import { callOption } from './participant/barrier-call.js';
import { barrierRows } from './core/barrier.js';
import { lua } from './lua.gen.js';
import { MAX_MS } from './stores/store.js';

/** A client or cluster of `ioredis`, or of `redis` (node-redis). */
export type RedisScriptClient =
  | {
      evalsha: unknown;
      /** EVAL in ioredis. */
      eval(script: string, keyCount: number, ...values: string[]): Promise<unknown>;
    }
  | {
      evalSha: unknown;
      /** EVAL in node-redis. */
      eval(script: string, options: { keys: string[]; arguments: string[] }): Promise<unknown>;
    };

/** The work that {@link redisBarrier} guards. */
export interface RedisWork {
  /**
   * Lua, with `KEYS` and `ARGV` as usual. `return { refused = 'why' }` is a definite no. Redis undoes nothing, so check first and
   * write last. Pass values as `args`, because the server caches every text.
   */
  readonly script: string;
  readonly keys?: readonly string[];
  readonly args?: readonly (string | number)[];
  /**
   * Begins the name of the barrier's key; the same for all operations of a branch. In a cluster, put the hash tag of `keys` in it.
   * @defaultValue 'quorate:barrier:'
   */
  readonly prefix?: string;
  /**
   * Milliseconds for which a branch is remembered after its last operation. Afterwards a try runs again and a cancel is empty, so
   * choose more than any saga takes, stuck ones included.
   * @defaultValue 30 days
   */
  readonly keepMs?: number;
  /**
   * The deadline of the call, in milliseconds. Past it the script may still run: repeat the call.
   * @defaultValue 10_000
   */
  readonly timeoutMs?: number;
}

/**
 * Runs a script at most once per (gid, branch, op, seq), atomically with the record that it ran, in one round trip. The outcomes are
 * those of `barrier`. A refusal is remembered, and its cancel is empty.
 *
 * It is as durable as the server: a fail-over may lose the last effects together with their records. Keep `maxmemory-policy` at
 * `noeviction`, or records may be lost alone.
 * @throws BranchRefused if the script refuses, or did so before
 * @throws QuorateError with the code `REDIS_SILENT` after `timeoutMs`
 * @throws SuspendedError for a try or run after its cancel or compensation
 */
export async function redisBarrier(
  client: RedisScriptClient,
  call: BarrierCall,
  work: RedisWork,
): Promise<CancelBarrierResult<unknown>> {
  optionNames('work', work, {
    script: true,
    keys: true,
    args: true,
    prefix: true,
    keepMs: true,
    timeoutMs: true,
  });
  const redis = openRedis(client, { timeoutMs: work.timeoutMs });
  if (typeof work.script !== 'string') throw new InvalidOptionError('script', work.script, 'Lua source');
  const keepMs = integerOption('keepMs', work.keepMs ?? 30 * 86_400_000, { min: 1, max: MAX_MS });
  const { gid, branch, op, seq } = callOption(call);
  // The user's script begins on the first line, so that Redis reports its line numbers.
  const script = `local function work(KEYS, ARGV) ${work.script}\nend\n${lua.barrier}`;
  const keys = [
    ...(work.keys ?? []),
    `${work.prefix ?? 'quorate:barrier:'}${JSON.stringify([gid, branch, seq])}`,
  ];
  const args = [...(work.args ?? []), op, barrierRows(op).at(-2) ?? '', keepMs].map(String);
  const reply = redis.run(redisScript(script), keys, args);
  void redis.warnOfEviction({
    code: 'BARRIER_EVICTABLE',
    what: 'the records of a barrier',
    keysExpire: true,
  });
  const [verdict, result] = (await reply) as unknown[];
  const outcome = String(verdict) as CancelBarrierResult<unknown>['outcome'] | 'refused' | 'suspended';
  if (outcome === 'refused') throw new BranchRefused(String(result));
  if (outcome === 'suspended') throw new SuspendedError(gid, branch);
  return { outcome, result };
}
