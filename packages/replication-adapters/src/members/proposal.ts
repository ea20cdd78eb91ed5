/** Begins a change of members: asks all nodes whether it is safe, and has them promise its ballot. See core/roster.ts. */
import { describeError, errorCode, InvalidOptionError } from '@quorate/runtime';
import type { Transport } from '@quorate/transport';
import {
  activeOf,
  type Ballot,
  beginChange,
  compareBallots,
  isLater,
  isSameSet,
  type Roster,
  targetOf,
} from '../core/roster.js';
import type { PeerTrust } from '../history/peer-trust.js';
import type { ReplicaLog } from '../log/replica-log.js';
import { type ChangeRequest, membersAfter, refused } from './request.js';

/** The limits that a mode and its options put on the members. */
export interface MemberRules {
  /** Throws if the options do not fit these members. */
  check(members: readonly string[]): void;
  /** How many of these members a change can do without. With `force` it may lose writes that one node acknowledged alone. */
  spare(members: readonly string[], force: boolean): number;
}

/** The parts of a {@link Proposals}. */
export interface ProposalParts {
  /** Also reaches nodes that are not trusted yet. */
  readonly channels: Transport;
  readonly log: ReplicaLog;
  readonly membership: PeerTrust;
  readonly rules: MemberRules;
  readonly isComplete: () => boolean;
}

/** Without a ballot, it only asks. */
interface Question {
  readonly origin: string;
  readonly to: readonly string[];
  readonly ballot?: Ballot | undefined;
}

interface Answer {
  readonly roster: Roster;
  readonly promised: Ballot | undefined;
  /** `new`: empty, and of no group. */
  readonly store: 'complete' | 'filling' | 'new' | 'foreign';
  /** The reason why this node's options do not fit the new members. */
  readonly objection?: string | undefined;
}

const CHANNEL = 'change-members';
const ANSWER_MS = 2_000;
/** How often a node is asked whose silence would refuse the change. It may only be slow. */
const ATTEMPTS = 3;
const encode = (message: Question | Answer): Uint8Array => Buffer.from(JSON.stringify(message));
const decode = (bytes: Uint8Array): unknown => JSON.parse(Buffer.from(bytes).toString());

/** Proposes changes, and answers the proposals of other nodes. */
export class Proposals {
  constructor(private readonly parts: ProposalParts) {
    parts.channels.respond(CHANNEL, async ({ body }) => encode(await this.#answer(decode(body) as Question)));
  }

  /** Begins a change, unless it is over. Returns false if another one came between. Throws if it is refused. */
  async propose(request: ChangeRequest): Promise<boolean> {
    const { membership, channels } = this.parts;
    await membership.tell(membership.roster.others);
    const base = membership.roster.stored;
    const known = [...activeOf(base), ...(base.left ?? [])];
    const stranger = request.remove.find((id) => !known.includes(id));
    if (stranger !== undefined)
      throw new InvalidOptionError('remove', stranger, `one of the members: ${targetOf(base).join(', ')}`);
    const to = membersAfter(targetOf(base), request);
    // A change that is repeated after its end needs no ballot, and so no more than a majority.
    if (
      base.ballot.round > 0 &&
      base.change === undefined &&
      isSameSet(to, targetOf(base)) &&
      (await this.#isLatest(base))
    )
      return true;
    const forcedOut = request.force ? request.remove : [];
    // A promise holds up the change before it, so it is only asked for a change that can begin.
    const asked = await this.#poll(base, to, forcedOut);
    if (asked === undefined) return false;
    const rounds = [...asked.answers.values()].map(({ promised }) => promised?.round ?? 0);
    const ballot = { round: Math.max(base.ballot.round, ...rounds) + 1, by: channels.self };
    const promised = await this.#poll(base, to, forcedOut, ballot);
    if (promised === undefined) return false;
    await membership.announce(promised.next);
    return true;
  }

  /** Whether most members answer, and none of them knows a later roster. */
  async #isLatest(base: Roster): Promise<boolean> {
    const { channels, log } = this.parts;
    const to = targetOf(base);
    const question = { origin: log.lineage.origin?.id ?? '', to };
    const asked = await Promise.allSettled(
      to.map((id) => (id === channels.self ? this.#answer(question) : this.#ask(id, question))),
    );
    const rosters = asked.flatMap((one) =>
      one.status === 'fulfilled' && one.value.store !== 'foreign' ? [one.value.roster] : [],
    );
    return rosters.length > to.length / 2 && !rosters.some((roster) => isLater(roster, base));
  }

  async #ask(id: string, question: Question, attempts = 1): Promise<Answer> {
    const { channels } = this.parts;
    try {
      return decode(
        await channels.request(id, CHANNEL, encode(question), { timeoutMs: ANSWER_MS }),
      ) as Answer;
    } catch (error) {
      if (attempts === 1 || errorCode(error) !== 'TIMEOUT') throw error;
      return this.#ask(id, question, attempts - 1);
    }
  }

  /** Asks all nodes, and judges their answers. Returns undefined if one knows a later roster or ballot. */
  async #poll(
    base: Roster,
    to: readonly string[],
    forcedOut: readonly string[],
    ballot?: Ballot,
  ): Promise<{ readonly next: Roster; readonly answers: ReadonlyMap<string, Answer> } | undefined> {
    const { channels, log } = this.parts;
    const members = activeOf(base);
    const question = { origin: log.lineage.origin?.id ?? '', to, ballot };
    // This node promises first: after a crash it then knows that it has to propose again.
    const answers = new Map([[channels.self, await this.#answer(question)]]);
    const others = [...new Set([...members, ...to])].filter((id) => id !== channels.self);
    await Promise.all(
      others.map(async (id) => {
        const answer = await this.#ask(id, question, to.includes(id) ? ATTEMPTS : 1).catch(() => undefined);
        if (answer !== undefined && (answer.store !== 'foreign' || !members.includes(id)))
          answers.set(id, answer);
      }),
    );
    if (question.origin === '') throw refused('a new group needs all members once before it can change');
    for (const [id, { roster, promised, store }] of answers) {
      if (store === 'foreign') continue;
      if (members.includes(id) && isLater(roster, base)) return undefined;
      if (ballot !== undefined && compareBallots(promised, ballot) !== 0) return undefined;
    }
    const unreached = others.filter((id) => !answers.has(id));
    const next = beginChange(base, ballot ?? base.ballot, to, unreached, forcedOut);
    this.#judge(base, next, answers);
    return { next, answers };
  }

  /** Throws `CHANGE_REFUSED` unless a change is safe. */
  #judge(base: Roster, next: Roster, answers: ReadonlyMap<string, Answer>): void {
    const { rules } = this.parts;
    const { absent = [], forced = false } = next.change ?? {};
    const members = activeOf(base);
    for (const id of targetOf(next)) {
      const answer = answers.get(id);
      const isNew = !members.includes(id);
      if (absent.includes(id) && isNew) throw refused(`${id} is being removed; add it when that is over`);
      if (answer === undefined && isNew)
        throw refused(`${id} does not answer; start it with an empty store and join: true`);
      if (answer === undefined)
        throw refused(`${id} does not answer, or its store is refused; bring it back, or remove it too`);
      if (isNew && answer.store !== 'new')
        throw refused(`the store of ${id} has been in a group; start it with an empty store and join: true`);
      if (answer.objection !== undefined)
        throw refused(`the options of ${id} do not fit ${targetOf(next).join(', ')}: ${answer.objection}`);
      const theirs = targetOf(answer.roster);
      if (base.ballot.round === 0 && !isNew && !isSameSet(theirs, members))
        throw refused(
          `${id} was started with other members, ${theirs.join(', ')}; make the option the same on all`,
        );
    }
    for (const set of next.sets) {
      const missing = set.filter((id) => absent.includes(id) || answers.get(id)?.store !== 'complete');
      if (!set.some((id) => absent.includes(id)) || missing.length <= rules.spare(set, forced)) continue;
      const advice =
        missing.length <= rules.spare(set, true)
          ? 'Bring them back or, to give up the writes that only they have, remove them with force: true'
          : 'Bring them back first, with an empty store if theirs is lost';
      throw refused(
        `of ${set.join(', ')}, too many are out of reach or incomplete (${missing.join(', ')}): the others are not ` +
          `a quorum, or may lack acknowledged writes. ${advice}`,
      );
    }
  }

  async #answer({ origin, to, ballot }: Question): Promise<Answer> {
    const { log, membership } = this.parts;
    const store = this.#storeFor(origin);
    if (store !== 'foreign' && compareBallots(ballot, log.lineage.promised) > 0)
      await log.amend({ promised: ballot });
    const { stored: roster } = membership.roster;
    return { roster, promised: log.lineage.promised, store, objection: this.#objectionTo(to) };
  }

  #storeFor(origin: string): Answer['store'] {
    const { log, membership, isComplete } = this.parts;
    const { origin: own, began } = log.lineage;
    if (membership.refusal !== undefined) return 'foreign';
    if (own === undefined) return began === 'empty' ? 'new' : 'foreign';
    if (own.id !== origin) return 'foreign';
    return isComplete() ? 'complete' : 'filling';
  }

  #objectionTo(members: readonly string[]): string | undefined {
    try {
      this.parts.rules.check(members);
      return undefined;
    } catch (error) {
      return describeError(error);
    }
  }
}
