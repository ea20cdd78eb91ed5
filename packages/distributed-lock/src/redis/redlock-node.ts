import type { BackendCall, ClaimId, ClaimRequest, LockMode } from '@quorate/distributed-lock';
import type { Reachability, Redis, RedisScript } from '@quorate/runtime/internal/redis';
import { assertOpen, warnOfEviction } from './client.js';
import type { Rival } from './redlock-ties.js';
import { lockName, MODE_LETTERS, NAME_HOLDER, NO_WAIT, scripts } from './scripts.js';

/** The vote of one server. It refuses a tick by naming the rival that has the vote. */
export type NodeAnswer = 'yes' | 'no' | Rival;

const OUTDATED = new Error('a later call has taken its place');

/** Overlapping calls of one owner that run the same script. */
interface Change {
  readonly script: RedisScript;
  readonly outdated: AbortController;
  calls: number;
}

/** One of the servers that vote. Each call ends within its timeout, and rejects when the answer is not known then. */
export class RedlockNode {
  readonly address: string;
  readonly #redis: Redis;
  readonly #reachability: Reachability;
  readonly #prefix: string;
  /** The calls in flight that take or give back the vote of each owner. */
  readonly #changes = new Map<string, Change>();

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
    const args = [
      owner,
      atLeastMs === undefined ? NO_WAIT : NAME_HOLDER,
      String(leaseMs),
      MODE_LETTERS[mode],
    ];
    const answer = await this.#change(scripts.claim, { key, owner }, args, timeoutMs).finally(() => {
      // The slowest server may never answer before the release.
      if (this.#redis.status === 'ready') warnOfEviction(this.#redis, call);
    });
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
   * the text of a script that the server lacks. Resolves with whether the holder has the vote now.
   */
  async regain(
    { key, owner, mode, leaseMs }: Pick<ClaimRequest, 'key' | 'owner' | 'mode' | 'leaseMs'>,
    untilServerMs: number,
    timeoutMs: number,
    signal: AbortSignal,
  ): Promise<boolean> {
    const args = [owner, String(leaseMs), MODE_LETTERS[mode], String(untilServerMs)];
    return Number(await this.#run(scripts.regain, key, args, timeoutMs, signal)) === 1;
  }

  async release({ key, owner }: ClaimId, timeoutMs: number): Promise<NodeAnswer> {
    const { losses } = this.#reachability;
    if (Number(await this.#change(scripts.release, { key, owner }, [owner], timeoutMs)) === 1) return 'yes';
    // The client may have repeated the command, and its first run may have released the lock.
    if (losses !== this.#reachability.losses) throw new Error('the connection was lost during the release');
    return 'no';
  }

  /** Gives back the vote of a claim that has failed. Never rejects: a vote that stays ends with its lease. */
  async undo({ key, owner }: ClaimId, timeoutMs: number): Promise<void> {
    await this.#change(scripts.release, { key, owner }, [owner], timeoutMs).catch(() => undefined);
  }

  async holders(key: string, timeoutMs: number): Promise<{ owner: string; mode: LockMode }[]> {
    const [, ...fields] = (await this.#run(scripts.inspect, key, [], timeoutMs)) as unknown[];
    const holders: { owner: string; mode: LockMode }[] = [];
    for (let at = 0; at < fields.length; at += 4)
      holders.push({ owner: String(fields[at]), mode: fields[at + 1] === 's' ? 'shared' : 'exclusive' });
    return holders;
  }

  /**
   * Runs a claim or a release, and abandons the owner's calls of the other kind. If the server lacks their script, as after a restart,
   * its text would follow this call and reverse it: a late release would take a vote that counts, and a late claim would block one.
   */
  async #change(
    script: RedisScript,
    { key, owner }: ClaimId,
    args: readonly string[],
    timeoutMs: number,
  ): Promise<unknown> {
    let change = this.#changes.get(owner);
    if (change?.script !== script) {
      change?.outdated.abort(OUTDATED);
      change = { script, outdated: new AbortController(), calls: 0 };
      this.#changes.set(owner, change);
    }
    change.calls++;
    try {
      return await this.#run(script, key, args, timeoutMs, change.outdated.signal);
    } finally {
      if (--change.calls === 0 && this.#changes.get(owner) === change) this.#changes.delete(owner);
    }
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
