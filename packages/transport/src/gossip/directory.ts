import { createHash } from 'node:crypto';
import {
  type GossipRecord,
  isPresent,
  type MemberRecord,
  replaces,
  supersedes,
  type ValueRecord,
} from './records.js';

/** A group that claims more members than this, or a member with more topics, is not believed. */
const MAX_MEMBERS = 20_000;
export const MAX_TOPICS = 64;

/** All that a node knows about the others and about itself: the greatest record of each subject. */
export class Directory {
  readonly members = new Map<string, MemberRecord>();
  /** By name, then by topic. */
  readonly values = new Map<string, Map<string, ValueRecord>>();

  /** Keeps a record if it is newer than the known one. Returns whether it was. */
  learn(record: GossipRecord): boolean {
    return record.kind === 'member' ? this.#learnMember(record) : this.#learnValue(record);
  }

  #learnMember(record: MemberRecord): boolean {
    const known = this.members.get(record.name);
    if (known === undefined) {
      // Members that are gone are forgotten after a while, and a late rumour must not bring them back.
      if (!isPresent(record) || this.members.size >= MAX_MEMBERS) return false;
    } else if (!supersedes(record, known)) return false;
    this.members.set(record.name, record);
    return true;
  }

  #learnValue(record: ValueRecord): boolean {
    const topics = this.values.get(record.name);
    if (topics === undefined) {
      if (this.values.size >= MAX_MEMBERS) return false;
      this.values.set(record.name, new Map([[record.topic, record]]));
      return true;
    }
    const known = topics.get(record.topic);
    if (known === undefined ? topics.size >= MAX_TOPICS : !replaces(record, known)) return false;
    topics.set(record.topic, record);
    return true;
  }

  isPresent(name: string): boolean {
    const member = this.members.get(name);
    return member !== undefined && isPresent(member);
  }

  /** Names of the members that take part. */
  present(): string[] {
    return [...this.members.values()].filter(isPresent).map(({ name }) => name);
  }

  forget(name: string): void {
    this.members.delete(name);
    this.values.delete(name);
  }

  /**
   * Every record that the node `receiver` needs, the most urgent first, because the end of a long burst overflows its socket:
   * its own records, the present members, and then those that are gone. Only the dead may return with their values.
   * A value may arrive before its member, so values without one are not included.
   */
  *recordsFor(receiver: string): Iterable<GossipRecord> {
    const own = this.members.get(receiver);
    const others = [...this.members.values()].filter((member) => member !== own);
    for (const member of [...(own === undefined ? [] : [own]), ...others.filter(isPresent)]) {
      yield member;
      yield* this.#valuesOf(member);
    }
    yield* others.filter((member) => !isPresent(member));
    for (const member of others) if (member.state === 'dead') yield* this.#valuesOf(member);
  }

  #valuesOf({ name }: MemberRecord): Iterable<ValueRecord> {
    return this.values.get(name)?.values() ?? [];
  }

  /** Equal on two nodes that know the same members and values; suspicions and the dead do not count. */
  digest(): number {
    const hash = createHash('sha256');
    for (const name of this.present().sort()) {
      const member = this.members.get(name);
      const values = [...(this.values.get(name)?.values() ?? [])].sort((a, b) =>
        a.topic < b.topic ? -1 : 1,
      );
      hash.update(
        JSON.stringify([
          name,
          member?.address,
          member?.incarnation,
          values.map(({ topic, version, text }) => [topic, version, text]),
        ]),
      );
    }
    return hash.digest().readUInt32BE(0);
  }
}
