import { readQuorum } from '../core/election.js';
import { surveyAnswer, surveyRequest } from '../core/messages.js';
import { ReplicationError } from '../errors.js';
import type { Group } from './group.js';

/** Resolves when enough members confirm that no node has taken over from the primary of an epoch. */
export async function confirmPrimary(group: Group, epoch: number): Promise<void> {
  for (;;) {
    const { sets } = group;
    try {
      await askMembers(group, epoch);
      if (sets === group.sets) return;
    } catch (error) {
      if (sets === group.sets) throw error;
    }
  }
}

function askMembers({ self, transport, others, sets, suspectMs }: Group, epoch: number): Promise<void> {
  const agreeing = new Set([self]);
  const shortfall = (): { readonly has: number; readonly needs: number } | undefined =>
    sets
      .map((set) => ({ has: set.nodes.filter((id) => agreeing.has(id)).length, needs: readQuorum(set) }))
      .find(({ has, needs }) => has < needs);
  if (shortfall() === undefined) return Promise.resolve();
  const question = surveyRequest.encode({ epoch: 0, leased: false });
  return new Promise((resolve, reject) => {
    const answers = others.map(async (id) => {
      const answer = surveyAnswer.decode(
        id,
        await transport.request(id, 'survey', question, { timeoutMs: suspectMs }),
      );
      if (answer.complete && answer.epoch <= epoch) agreeing.add(id);
      if (shortfall() === undefined) resolve();
    });
    void Promise.allSettled(answers).then(() => {
      const short = shortfall();
      if (short === undefined) return;
      const why = `${String(short.has)} nodes confirm that ${self} is the primary, and ${String(short.needs)} must`;
      reject(new ReplicationError('NOT_CONFIRMED', why));
    });
  });
}
