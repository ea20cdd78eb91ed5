import type { BackendCall, ClaimId, ClaimRequest, LockMode } from '@quorate/distributed-lock';
import type { Reachability, Redis, RedisScript } from '@quorate/runtime/internal/redis';
import { assertOpen, warnOfEviction } from './client.js';
import type { Rival } from './redlock-ties.js';
import { lockName, MODE_LETTERS, NAME_HOLDER, NO_WAIT, scripts } from './scripts.js';

/** The vote of one server. It refuses a tick by naming the rival that has the vote. */
export type NodeAnswer = 'yes' | 'no' | Rival;

/** One of the servers that vote. Each call ends within its timeout, and rejects when the answer is not known then. */
export class RedlockNode {
  readonly address: string;
  readonly #redis: Redis;
  readonly #reachability: Reachability;
  readonly #prefix: string;
  /** The votes that are being given back, by their owners. */
  readonly #undoing = new Map<string, AbortController>();

  constructor(redis: Redis, prefix: string) {
    this.address = redis.address;
    this.#redis = redis;
    this.#reachability = redis.reachability();
    this.#prefix = prefix;
  }

  async claim(
    { key, owner, mode, leaseMs, atLeastMs }: ClaimRequest,
    timeoutMs: number,
    call?: BackendCall,
  ): Promise<NodeAnswer> {
    // If the server lacks the script of a release, its text would follow this claim, and take the vote.
    this.#undoing.get(owner)?.abort();
    const args = [
      owner,
      atLeastMs === undefined ? NO_WAIT : NAME_HOLDER,
      String(leaseMs),
      MODE_LETTERS[mode],
    ];
    const answer = await this.#run(scripts.claim, key, args, timeoutMs);
    warnOfEviction(this.#redis, call);
    if (Array.isArray(answer)) return { owner: String(answer[0]), ageMs: Number(answer[1]) };
    return Number(answer) > 0 ? 'yes' : 'no';
  }

  /** Resolves with the mode of the vote that was renewed, or with the server's time if the owner has no vote. */
  async renew(
    { key, owner }: ClaimId,
    leaseMs: number,
    timeoutMs: number,
  ): Promise<{ readonly mode: LockMode } | { readonly serverMs: number }> {
    const answer = String(await this.#run(scripts.renewVote, key, [owner, String(leaseMs)], timeoutMs));
    if (answer === MODE_LETTERS.exclusive) return { mode: 'exclusive' };
    return answer === MODE_LETTERS.shared ? { mode: 'shared' } : { serverMs: Number(answer) };
  }

  /**
   * Claims a vote for a holder, unless the server's clock is past `untilServerMs`. Nothing is sent once `signal` has aborted, not even
   * the text of a script that the server lacks. Never rejects: the next renewal tries again.
   */
  async regain(
    { key, owner, mode, leaseMs }: Pick<ClaimRequest, 'key' | 'owner' | 'mode' | 'leaseMs'>,
    untilServerMs: number,
    timeoutMs: number,
    signal: AbortSignal,
  ): Promise<void> {
    const args = [owner, String(leaseMs), MODE_LETTERS[mode], String(untilServerMs)];
    await this.#run(scripts.regain, key, args, timeoutMs, signal).catch(() => undefined);
  }

  async release({ key, owner }: ClaimId, timeoutMs: number): Promise<NodeAnswer> {
    const { losses } = this.#reachability;
    if (Number(await this.#run(scripts.release, key, [owner], timeoutMs)) === 1) return 'yes';
    // The client may have repeated the command, and its first run may have released the lock.
    if (losses !== this.#reachability.losses) throw new Error('the connection was lost during the release');
    return 'no';
  }

  /** Gives back the vote of a claim that has failed. Never rejects: a vote that stays ends with its lease. */
  async undo({ key, owner }: ClaimId, timeoutMs: number): Promise<void> {
    const outdated = new AbortController();
    this.#undoing.set(owner, outdated);
    await this.#run(scripts.release, key, [owner], timeoutMs, outdated.signal).catch(() => undefined);
    if (this.#undoing.get(owner) === outdated) this.#undoing.delete(owner);
  }

  async holders(key: string, timeoutMs: number): Promise<{ owner: string; mode: LockMode }[]> {
    const [, ...fields] = (await this.#run(scripts.inspect, key, [], timeoutMs)) as unknown[];
    const holders: { owner: string; mode: LockMode }[] = [];
    for (let at = 0; at < fields.length; at += 4)
      holders.push({ owner: String(fields[at]), mode: fields[at + 1] === 's' ? 'shared' : 'exclusive' });
    return holders;
  }

  /** Rejects when the server does not answer in time, and when nothing can be sent to it. */
  async #run(
    script: RedisScript,
    key: string,
    args: readonly string[],
    timeoutMs: number,
    signal?: AbortSignal,
  ): Promise<unknown> {
    assertOpen(this.#redis, key);
    // The client would queue the command, and send it long after the timeout.
    const { status } = this.#redis;
    if (status === 'reconnecting' || status === 'close') throw new Error('not connected');
    return this.#redis.run(script, [lockName(this.#prefix, key)], args, { timeoutMs, signal });
  }
}
