/** Requests between the members of three-phase commit, and the rule by which a member counts as dead. */

import { AtomicCommitError } from '@quorate/atomic-commit';
import { errorCode, sleep } from '@quorate/runtime';
import type { NodeId, Transport, Unsubscribe } from '@quorate/transport';

const RETRY_MS = 100;

/** Asks a member again and again, until it answers or has been silent for `timeoutMs`. Every request may be repeated. */
export class MemberCalls {
  /** The monotonic time since which a member has had no session, or has failed every request. */
  readonly #silentSince = new Map<NodeId, number>();
  readonly #leave: Unsubscribe;
  #isClosed = false;

  constructor(
    private readonly transport: Transport,
    private readonly channel: string,
    members: readonly NodeId[],
    private readonly timeoutMs: number,
  ) {
    const { runtime } = transport;
    for (const member of members) this.#silentSince.set(member, runtime.monotonic());
    this.#leave = transport.onPeer(({ type, peer }) => {
      if (type === 'up') this.heard(peer);
      else if (members.includes(peer)) this.#silentSince.set(peer, runtime.monotonic());
    });
  }

  /** The member has shown that it lives. */
  heard(member: NodeId): void {
    this.#silentSince.delete(member);
  }

  /** Resolves with undefined if the member counts as dead. Rejects if this end was closed before that was known. */
  async ask(member: NodeId, body: Uint8Array): Promise<Uint8Array | undefined> {
    const { transport, channel, timeoutMs } = this;
    const { runtime } = transport;
    const askedAt = runtime.monotonic();
    for (;;) {
      const sentAt = runtime.monotonic();
      try {
        const answer = await transport.request(member, channel, body, { timeoutMs });
        this.heard(member);
        return answer;
      } catch (cause) {
        const code = errorCode(cause);
        // A member that is too busy lives.
        if (code === 'OVERLOADED') this.heard(member);
        else if (!this.#silentSince.has(member)) this.#silentSince.set(member, sentAt);
        const since = Math.min(askedAt, this.#silentSince.get(member) ?? askedAt);
        const leftMs = since + timeoutMs - runtime.monotonic();
        if (leftMs <= 0 && code !== 'CLOSED') return undefined;
        if (this.#isClosed || code === 'CLOSED') {
          const message = `this member or its transport is closed, so it cannot tell whether ${member} lives`;
          throw new AtomicCommitError('MEMBERS_MISSING', message, { cause });
        }
        await sleep(runtime, Math.min(RETRY_MS, leftMs));
      }
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#leave();
  }
}
