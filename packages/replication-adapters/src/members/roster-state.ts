import {
  compareBallots,
  firstRoster,
  isLater,
  type Roster,
  type RosterView,
  viewOf,
} from '../core/roster.js';
import type { ReplicaLog } from '../log/replica-log.js';
import { notAMember } from './request.js';

/** The members as one node knows them, and its progress in their change. A subclass exchanges both with the peers. */
export abstract class RosterState {
  readonly #log: ReplicaLog;
  readonly #self: string;
  readonly #listeners: (() => void)[] = [];
  #roster: RosterView;
  #finished: string | undefined;

  /** `members` count until the store has a roster. */
  protected constructor(log: ReplicaLog, self: string, members: readonly string[]) {
    this.#log = log;
    this.#self = self;
    this.#roster = viewOf(log.lineage.roster ?? firstRoster(members), self);
  }

  /** The members of this moment. */
  get roster(): RosterView {
    return this.#roster;
  }

  /** The last step whose work this node has finished. It counts for nothing once a later ballot is promised. */
  get finished(): string | undefined {
    const isOvertaken = compareBallots(this.#log.lineage.promised, this.#roster.stored.ballot) > 0;
    return isOvertaken ? undefined : this.#finished;
  }

  /** Whether this node was removed, or is not added yet. */
  get isOutside(): boolean {
    return this.#roster.others.length === this.#roster.active.length;
  }

  /** Exchanges the present handshake with peers. Never rejects. */
  abstract tell(peers: readonly string[]): Promise<void>;

  /** Calls `listen` as soon as there is another roster. */
  onRoster(listen: () => void): void {
    this.#listeners.push(listen);
  }

  /** Takes a roster if it is later, stores it, and tells the nodes of this one and of the one before. */
  async announce(roster: Roster): Promise<void> {
    const before = this.#roster.others;
    await this.adopt(roster);
    await this.tell([...before, ...this.#roster.others]);
  }

  /** Stores a step, and tells the others that this node has done its work for it. */
  async finish({ step }: RosterView): Promise<void> {
    await this.#log.amend({});
    this.#finished = step;
    await this.tell(this.#roster.others);
  }

  /** Throws `NOT_A_MEMBER` unless this node takes calls. */
  checkServing(): void {
    const { serves, change, active, sets } = this.#roster;
    if (serves) return;
    const serving = change?.stage === 'copying' ? sets.flat() : (change?.to ?? active);
    throw notAMember(
      this.#self,
      active.filter((id) => serving.includes(id)),
    );
  }

  /** Takes a roster at once if it is later, and stores it. */
  protected async adopt(roster: Roster | undefined): Promise<void> {
    if (!isLater(roster, this.#roster.stored)) return;
    this.#roster = viewOf(roster, this.#self);
    const isRemoved = this.isOutside && this.#log.lineage.origin !== undefined;
    const stored = this.#log.amend({ roster, removed: isRemoved ? true : undefined });
    for (const listen of this.#listeners) listen();
    await stored;
  }
}
