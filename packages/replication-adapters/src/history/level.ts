/** Holds back new kinds of records and messages until every member can read them. */
import { abortable, DeadlineError, sleep } from '@quorate/runtime';
import { LEVEL } from '../core/lineage.js';
import { ReplicationError } from '../errors.js';
import type { OpenStore } from './supervisor.js';

const RETRY_MS = 50;

/**
 * Resolves once every member has shown that it reads this release's level. A group remembers that, so members may be
 * down later. Rejects with `MEMBER_TOO_OLD`; `what` names the feature.
 */
export async function requireLevel(
  { membership, transport: { self, runtime } }: Pick<OpenStore, 'membership' | 'transport'>,
  what: string,
  signal: AbortSignal,
): Promise<void> {
  const refusal = (why: string): ReplicationError =>
    new ReplicationError(
      'MEMBER_TOO_OLD',
      `${what} needs this release on every member, and ${why}. Nothing was written`,
    );
  for (;;) {
    const { others } = membership.roster;
    const levelOf = (id: string): number | undefined => {
      const handshake = membership.handshakeOf(id);
      return handshake !== undefined || membership.runsEarlierRelease(id)
        ? (handshake?.reads ?? 1)
        : undefined;
    };
    const old = others.filter((id) => (levelOf(id) ?? LEVEL) < LEVEL);
    if (old.length > 0) throw refusal(`an earlier one runs on ${old.join(', ')}: update it first`);
    const unknown =
      (membership.handshakeOf(self)?.lineage.level ?? 1) >= LEVEL
        ? []
        : others.filter((id) => levelOf(id) === undefined);
    if (unknown.length === 0) return;
    try {
      await abortable(Promise.all(unknown.map((id) => membership.greet(id))), signal);
      if (unknown.some((id) => levelOf(id) === undefined)) await sleep(runtime, RETRY_MS, { signal });
    } catch (error) {
      if (!(error instanceof DeadlineError)) throw error;
      throw refusal(
        `that is not known of ${unknown.join(', ')}: update or start it, or remove it from the group`,
      );
    }
  }
}
