import {
  bestLogOfAll,
  campaignQuorum,
  changeQuorum,
  nextEpoch,
  type Quorums,
  type Survey,
} from '../core/election.js';
import { announcement, pullAnswer, pullRequest, surveyAnswer, surveyRequest } from '../core/messages.js';
import type { Entry } from '../store.js';
import { catchUp } from './catch-up.js';
import type { Group } from './group.js';
import type { ReplicaLog } from '../log/replica-log.js';

/**
 * Tries to make this node the primary: asks the others to promise a new epoch, and copies the log that is furthest
 * ahead. Returns the epoch, or undefined if too few nodes answered or a primary is alive. core/election.ts explains why
 * this is safe.
 */
export async function campaign(
  group: Group,
  log: ReplicaLog,
  leased: boolean,
  hasPrimary: () => boolean,
  reportLostWrites: (entries: readonly Entry[]) => Promise<void>,
): Promise<number | undefined> {
  const { self, members, sets, membership } = group;
  const { roster } = membership;
  if (!roster.serves) return undefined;
  const needed = (set: Quorums): number =>
    leased && roster.change !== undefined ? changeQuorum(set) : campaignQuorum(set, leased);
  const epochBefore = log.epoch;
  const present = await survey(group, log, { epoch: 0, leased });
  const willing = present.filter((one) => leased || !one.hasPrimary);
  // A campaign that cannot succeed must not ask for promises: each one keeps its node from joining another campaign for a
  // while, and a new group needs all of them at once.
  if (bestLogOfAll(self, willing, sets, needed) === undefined) return undefined;

  const epoch = nextEpoch(Math.max(...present.map((one) => one.epoch)), self, members);
  // This promise would depose a primary that was heard or elected while the survey took its time.
  const isStillNeeded = (): boolean => leased || (log.epoch === epochBefore && !hasPrimary());
  if (!(await log.promise(epoch, isStillNeeded))) return undefined;
  const promised = (await survey(group, log, { epoch, leased })).filter(({ granted }) => granted);
  const donor = bestLogOfAll(self, promised, sets, needed);
  if (donor === undefined) return undefined;
  if (donor !== self && !(await copyFrom(donor, epoch, group, log, reportLostWrites))) return undefined;
  await log.caughtUp();
  // The promises are no quorum of other members.
  return membership.roster === roster ? epoch : undefined;
}

/**
 * Takes up again what a store that was emptied or set back may have promised. Until then its node could acknowledge the writes
 * of a primary that it has helped to depose. Returns false if too few members answer to meet every election that it was part of.
 */
export async function recallPromises(group: Group, log: ReplicaLog, leased: boolean): Promise<boolean> {
  const answers = await survey(group, log, { epoch: 0, leased });
  await log.promise(Math.max(...answers.map(({ epoch }) => epoch)));
  return group.sets.every((set) => {
    const others = answers.filter(({ node }) => node !== group.self && set.nodes.includes(node));
    if (!set.nodes.includes(group.self) || others.length === set.nodes.length - 1) return true;
    return others.filter(({ complete }) => complete).length > set.members - campaignQuorum(set, leased);
  });
}

/** Asks every member, this node included; those that do not answer are left out. */
async function survey(
  { self, others, transport, suspectMs, membership }: Group,
  log: ReplicaLog,
  request: { readonly epoch: number; readonly leased: boolean },
): Promise<readonly Survey[]> {
  const question = surveyRequest.encode(request);
  const answers = await Promise.all(
    others.map(async (id) => {
      try {
        return surveyAnswer.decode(
          id,
          await transport.request(id, 'survey', question, { timeoutMs: suspectMs / 2 }),
        );
      } catch {
        return undefined;
      }
    }),
  );
  const { epoch, last, complete, lagging } = log;
  const own: Survey = { node: self, epoch, last, complete, lagging, granted: true, hasPrimary: false };
  const all = [own, ...answers.filter((one) => one !== undefined)];
  if (all.length <= others.length || all.some((one) => one.complete)) return all;
  // Every store has lost writes, as when all are in one database that failed over. The longest log is all that is left.
  return all.map((one) => ({ ...one, complete: membership.handshakeOf(one.node)?.setBack === true }));
}

/**
 * Copies the entries that another node has and this one lacks. That node has promised the epoch, so its log does not
 * change meanwhile. Returns false if it promises a later one before the end.
 */
async function copyFrom(
  donor: string,
  epoch: number,
  { transport, others, suspectMs }: Group,
  log: ReplicaLog,
  reportLostWrites: (entries: readonly Entry[]) => Promise<void>,
): Promise<boolean> {
  let agreed = log.notes.commit;
  for (;;) {
    // Tells the others not to campaign, however long this takes.
    transport.broadcast('candidate', announcement.encode(epoch), others);
    const question = pullRequest.encode({ epoch, after: agreed, complete: log.complete });
    const answer = pullAnswer.decode(
      await transport.request(donor, 'copy', question, { timeoutMs: suspectMs }),
    );
    // It has promised a later epoch.
    if (answer === undefined) return false;
    agreed = await catchUp(log, epoch, agreed, answer, reportLostWrites);
    if (agreed >= answer.last) return true;
  }
}
