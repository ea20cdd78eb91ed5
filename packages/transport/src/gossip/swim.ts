/*
 * Membership by gossip: SWIM (A. Das, I. Gupta, A. Motivala, DSN 2002) with the local health awareness of Lifeguard
 * (A. Dadgar, J. Phillips, J. Currey, 2018). Pure: bytes and ticks in, packets and changes out.
 *
 *     every period:  ping one member ──ack──► fine
 *                        │ no ack in half a period
 *                        ▼
 *                    ask three others to ping it ──ack──► fine
 *                        │ no ack by the end of the period
 *                        ▼
 *            alive ──► suspect ──► dead       each step is spread with the packets that are sent anyway
 *              ▲          │
 *              └──────────┘ the suspect hears of it, and refutes by raising its incarnation
 *
 * Time is counted in ticks, ten in a period: a process that was paused sees one tick, and does not blame others for its
 * own pause. A node whose probes fail, or that has to refute, doubts itself (`#doubt`): it probes more slowly and waits
 * longer. Suspicions last longer while few nodes share them.
 *
 * Members that know of a death still compare their records with one of the dead now and then, so that the two sides of a
 * partition find each other again. Each side then brings verdicts about members that the other side has always reached. So a
 * node believes in a death only once it has suspected that member itself for a while. After a real death it has.
 */
import { type Body, type Packet, PacketWriter, type Sender, statePackets } from './packets.js';
import { Directory } from './directory.js';
import { Errands } from './errands.js';
import {
  type GossipRecord,
  isPresent,
  type MemberRecord,
  replaces,
  supersedes,
  type ValueRecord,
} from './records.js';
import { repetitions, Rumours } from './rumours.js';
import { sample } from './sample.js';
import { Suspicion, TICKS_PER_PERIOD } from './suspicion.js';

const GOSSIP_TICKS = 2;
const HELPERS = 3;
const MAX_DOUBT = 8;
const COMPARE_PERIODS = 30;
/** The longest that a node goes on answering after its goodbye. */
export const LEAVING_TICKS = 2 * TICKS_PER_PERIOD;
/** How long the dead are remembered, in periods: a day of seconds. */
const FORGET_PERIODS = 86_400;

export interface SwimOptions {
  readonly name: string;
  readonly address: string;
  readonly cluster: string;
  readonly seeds: readonly string[];
  readonly life: number;
  readonly maxPacketBytes: number;
  readonly random: () => number;
}

export interface Outgoing {
  readonly to: string;
  readonly bytes: Uint8Array;
}

interface Probe {
  readonly id: number;
  readonly target: MemberRecord;
  readonly askOthersAt: number;
  answered: boolean;
  /** Helpers that were asked, and those of them that answered neither way: then this node may be cut off itself. */
  helpers: number;
  silentHelpers: number;
}

export class Swim {
  readonly directory = new Directory();
  /** Packets to send; the driver takes them after each call. */
  outgoing: Outgoing[] = [];
  /** Records of others that changed; the driver takes them after each call. */
  changed: GossipRecord[] = [];
  /** The number of this node's last broadcast. */
  published = 0;
  /** Set when another living process uses this node's name: its address. */
  rival: string | undefined;

  readonly #options: SwimOptions;
  readonly #rumours = new Rumours();
  #self: MemberRecord;
  #now = 0;
  #doubt = 0;
  #ids: number;
  #probe: Probe | undefined;
  #nextProbeAt: number;
  #compareAt = 0;
  #order: string[] = [];
  readonly #errands = new Errands();
  readonly #suspicions = new Map<string, Suspicion>();
  readonly #gone = new Map<string, number>();
  /** Somebody else may be using this node's name, at this address. */
  #claim: { readonly record: MemberRecord; readonly until: number } | undefined;
  /** Values that others have under this node's name. They are left alone until the name is known to be free. */
  #inherited: Map<string, ValueRecord> | undefined = new Map();

  constructor(options: SwimOptions) {
    this.#options = options;
    const { name, address, random } = options;
    this.#self = { kind: 'member', name, address, incarnation: 0, state: 'alive', accuser: '' };
    this.#ids = Math.floor(random() * 2 ** 32);
    // Nodes that start together do not probe together.
    this.#nextProbeAt = 1 + Math.floor(random() * TICKS_PER_PERIOD);
    this.directory.learn(this.#self);
  }

  /** Whether this node has heard from any other. */
  get joined(): boolean {
    return this.directory.members.size > 1;
  }

  /** Whether this node is alone, although there should be others. */
  get cutOff(): boolean {
    const { name, address, seeds } = this.#options;
    let hasLost = !this.joined && seeds.some((seed) => seed !== address);
    for (const member of this.directory.members.values()) {
      if (member.name !== name && isPresent(member)) return false;
      hasLost ||= member.state === 'dead';
    }
    return hasLost;
  }

  /** Whether this node is still finding out if another process uses its name. */
  get claiming(): boolean {
    return this.#claim !== undefined;
  }

  get sender(): Sender {
    const { cluster, name, life } = this.#options;
    return { cluster, name, life, published: this.published };
  }

  /** Whether a member may still answer: it takes part, or has only just said goodbye. */
  mayAnswer(member: MemberRecord): boolean {
    if (member.state !== 'left') return isPresent(member);
    return this.#now - (this.#gone.get(member.name) ?? -Infinity) < LEAVING_TICKS;
  }

  // --- inputs

  /** A tenth of a period has passed. */
  tick(): void {
    this.#now++;
    if (this.#now >= this.#compareAt) this.#compare();
    if (this.#now >= this.#nextProbeAt) this.#nextPeriod();
    else if (this.#probe !== undefined && this.#now === this.#probe.askOthersAt) this.#askOthers(this.#probe);
    for (const { to, id } of this.#errands.expire(this.#now)) this.send(to, { kind: 'nack', id });
    this.#endSuspicions();
    if (this.#claim !== undefined && this.#now >= this.#claim.until) {
      // The other process with this name is gone: it was an earlier life of this node.
      const { record } = this.#claim;
      this.#claim = undefined;
      this.#refute(record.incarnation);
    }
    if (this.#now % GOSSIP_TICKS === 0 && this.#rumours.size > 0) {
      for (const name of this.#some(this.#others(), HELPERS))
        this.send(this.#addressOf(name), { kind: 'gossip' });
    }
    this.#forget();
  }

  /** A packet of this cluster arrived from `address`. */
  receive(address: string, { sender, body, records }: Packet): void {
    if (sender.name === this.#options.name) {
      if (sender.life === this.#options.life) return;
      this.rival = address;
      this.#claim = undefined;
      // The answer tells the other process, also if this node is the only one that it knows.
      if (body.kind === 'ping' || body.kind === 'compare')
        this.send(address, { kind: 'ack', id: body.kind === 'ping' ? body.id : 0 });
      return;
    }
    // Records that a newcomer gets from a state are known to everybody else.
    const spread = this.joined || body.kind !== 'state';
    for (const record of records) {
      if (record.kind === 'member' && record.state === 'dead') this.#hearVerdict(record, sender.name, spread);
      // A state also has the values of the dead, which are no news.
      else if (record.kind === 'value' && body.kind === 'state')
        this.#hear(record, spread && this.directory.isPresent(record.name));
      else this.#hear(record, spread);
    }
    switch (body.kind) {
      case 'ping':
        if (body.name === this.#options.name) this.#answerPing(address, sender.name, body.id);
        break;
      case 'ack':
        this.#acknowledged(body.id);
        break;
      case 'nack':
        if (this.#probe?.id === body.id) this.#probe.silentHelpers--;
        break;
      case 'ping-request':
        this.#runErrand(address, body.id, body.name, body.address);
        break;
      case 'compare':
        if (body.digest !== this.directory.digest()) this.#sendState(address, sender.name, true);
        break;
      case 'state':
        if (body.wanted) this.#sendState(address, sender.name, false);
        break;
      default:
    }
  }

  /** No living process has this node's name: the values of earlier lives are deleted. */
  ownName(): void {
    const inherited = this.#inherited?.values() ?? [];
    this.#inherited = undefined;
    for (const record of inherited) this.#hearOwnValue(record);
  }

  /** Publishes a value about this node, or deletes it. */
  set(topic: string, text: string | undefined): void {
    const version = (this.#own(topic)?.version ?? 0) + 1;
    const record: ValueRecord = { kind: 'value', name: this.#options.name, topic, version, text };
    this.directory.learn(record);
    this.#rumours.add(record);
  }

  /** Says goodbye to each member, because those who would pass it on may be leaving too. The node still has to gossip for a few ticks. */
  leave(): void {
    for (const name of this.#others())
      this.send(this.#addressOf(name), { kind: 'gossip' }, [{ ...this.#self, state: 'left' }]);
    this.#update({ ...this.#self, state: 'left' });
  }

  /** Whether everything that this node has to spread was sent often enough. */
  get quiet(): boolean {
    return this.#rumours.size === 0;
  }

  // --- probes

  #nextPeriod(): void {
    const last = this.#probe;
    if (last?.answered === false) {
      this.#doubtMore(last.helpers === 0 ? 1 : last.silentHelpers);
      const known = this.directory.members.get(last.target.name);
      if (known !== undefined && isPresent(known) && known.incarnation === last.target.incarnation) {
        this.#hear({ ...known, state: 'suspect', accuser: this.#options.name }, true);
      }
    }
    const scale = this.#doubt + 1;
    this.#nextProbeAt = this.#now + TICKS_PER_PERIOD * scale;
    this.#probe = undefined;
    const target = this.#nextTarget();
    if (target === undefined) return;
    const askOthersAt = this.#now + (TICKS_PER_PERIOD / 2) * scale;
    this.#probe = { id: this.#nextId(), target, askOthersAt, answered: false, helpers: 0, silentHelpers: 0 };
    this.#ping(target, this.#probe.id);
  }

  /** Goes through all members in random order, so that the time until a death is noticed has a bound. */
  #nextTarget(): MemberRecord | undefined {
    for (;;) {
      const name = this.#order.pop();
      if (name === undefined) {
        this.#order = this.#some(this.#others(), Infinity);
        if (this.#order.length === 0) return undefined;
        continue;
      }
      const target = this.directory.members.get(name);
      if (target !== undefined && isPresent(target)) return target;
    }
  }

  /** A suspect hears of the suspicion with the ping, so that it can refute at once. */
  #ping(target: MemberRecord, id: number): void {
    this.send(
      target.address,
      { kind: 'ping', id, name: target.name },
      target.state === 'alive' ? [] : [target],
    );
  }

  #askOthers(probe: Probe): void {
    if (probe.answered) return;
    const { name, address } = probe.target;
    const helpers = this.#some(
      this.#others().filter((other) => other !== name),
      HELPERS,
    );
    probe.helpers = probe.silentHelpers = helpers.length;
    for (const helper of helpers) {
      this.send(this.#addressOf(helper), { kind: 'ping-request', id: probe.id, name, address });
    }
  }

  #answerPing(address: string, from: string, id: number): void {
    const known = this.directory.members.get(from);
    // The other node may have missed this one's last refutation, or may need to refute something itself.
    const gone = known === undefined || known.state === 'alive' ? [] : [known];
    this.send(address, { kind: 'ack', id }, [this.#self, ...gone]);
  }

  #acknowledged(id: number): void {
    if (this.#probe?.id === id && !this.#probe.answered) {
      this.#probe.answered = true;
      this.#doubt = Math.max(0, this.#doubt - 1);
    }
    const errand = this.#errands.take(id);
    if (errand !== undefined) this.send(errand.to, { kind: 'ack', id: errand.id });
  }

  #runErrand(to: string, id: number, name: string, address: string): void {
    const own = this.#nextId();
    this.#errands.add(own, { to, id, until: this.#now + (TICKS_PER_PERIOD / 2) * 0.8 });
    this.send(address, { kind: 'ping', id: own, name });
  }

  #doubtMore(by: number): void {
    this.#doubt = Math.min(MAX_DOUBT, this.#doubt + by);
  }

  // --- suspicions

  #endSuspicions(): void {
    for (const [name, suspicion] of this.#suspicions) {
      if (!suspicion.isOver(this.#now, this.#others().length + 1)) continue;
      const known = this.directory.members.get(name);
      if (known !== undefined) this.#hear({ ...known, state: 'dead', accuser: '' }, true);
    }
  }

  /** Another node says that a member is dead. A member that is present here gets the chance to refute that. */
  #hearVerdict(record: MemberRecord, from: string, spread: boolean): void {
    const { name } = record;
    const known = this.directory.members.get(name);
    if (
      name === this.#options.name ||
      known === undefined ||
      !isPresent(known) ||
      !supersedes(record, known)
    ) {
      this.#hear(record, spread);
      return;
    }
    const accusation: MemberRecord = { ...record, state: 'suspect', accuser: from };
    if (supersedes(accusation, known)) this.#hear(accusation, spread);
    const suspicion = this.#suspicions.get(name);
    if (suspicion === undefined || suspicion.hasVerdict) return;
    suspicion.hasVerdict = true;
    if (suspicion.isOver(this.#now, this.#others().length + 1)) this.#hear(record, spread);
    else this.#ping(accusation, this.#nextId());
  }

  // --- records

  #hear(record: GossipRecord, spread: boolean): void {
    if (record.name === this.#options.name) {
      if (record.kind === 'member') this.#hearAboutSelf(record);
      else this.#hearOwnValue(record);
      return;
    }
    if (record.kind === 'member' && record.state === 'suspect' && this.#joinSuspicion(record)) return;
    if (!this.directory.learn(record)) return;
    if (spread) this.#rumours.add(record);
    this.changed.push(record);
    if (record.kind === 'value') {
      // The member may never become known, and its values must not stay for ever.
      if (!this.directory.members.has(record.name) && !this.#gone.has(record.name))
        this.#gone.set(record.name, this.#now);
      return;
    }
    if (record.state === 'suspect') {
      this.#suspicions.set(record.name, new Suspicion(this.#now, record.accuser));
    } else this.#suspicions.delete(record.name);
    if (isPresent(record)) this.#gone.delete(record.name);
    else this.#gone.set(record.name, this.#now);
  }

  /** Counts one more accuser of a known suspect, and passes the accusation on. */
  #joinSuspicion(record: MemberRecord): boolean {
    const suspicion = this.#suspicions.get(record.name);
    const known = this.directory.members.get(record.name);
    if (suspicion === undefined || known?.incarnation !== record.incarnation) return false;
    if (suspicion.accuse(record.accuser)) this.#rumours.add(record);
    return true;
  }

  #hearAboutSelf(record: MemberRecord): void {
    const { incarnation, state, address } = this.#self;
    if (record.incarnation < incarnation || state === 'left') return;
    if (isPresent(record) && record.address !== address) {
      // An earlier life of this node at another address, or another process with the same name: ask it.
      if (this.#claim !== undefined) return;
      this.#claim = { record, until: this.#now + TICKS_PER_PERIOD };
      this.#ping({ ...record, state: 'alive' }, this.#nextId());
      return;
    }
    if (record.state === 'alive') {
      // An earlier life at the same address.
      if (record.incarnation > incarnation) this.#update({ ...this.#self, incarnation: record.incarnation });
      return;
    }
    if (record.state === 'suspect') this.#doubtMore(1);
    this.#refute(record.incarnation);
  }

  #refute(incarnation: number): void {
    this.#update({ ...this.#self, incarnation: incarnation + 1 });
  }

  #update(self: MemberRecord): void {
    this.#self = self;
    this.directory.members.set(self.name, self);
    this.#rumours.add(self);
  }

  /** An earlier life of this node may have published values, which others still have. */
  #hearOwnValue(record: ValueRecord): void {
    if (this.#inherited !== undefined) {
      const known = this.#inherited.get(record.topic);
      if (known === undefined || replaces(record, known)) this.#inherited.set(record.topic, record);
      return;
    }
    const own = this.#own(record.topic);
    if (own !== undefined && !replaces(record, own)) return;
    if (record.text === own?.text) {
      this.directory.learn(record);
      return;
    }
    const next: ValueRecord = { ...record, version: record.version + 1, text: own?.text };
    this.directory.learn(next);
    this.#rumours.add(next);
  }

  #own(topic: string): ValueRecord | undefined {
    return this.directory.values.get(this.#options.name)?.get(topic);
  }

  #forget(): void {
    for (const [name, since] of this.#gone) {
      if (this.#now - since < FORGET_PERIODS * TICKS_PER_PERIOD) return;
      this.#gone.delete(name);
      this.directory.forget(name);
    }
  }

  // --- comparing all records

  /** Compares records with one member, with one that is thought dead, and with the seeds while this node is alone. */
  #compare(): void {
    const alone = this.#others().length === 0;
    this.#compareAt = this.#now + (alone ? 1 : COMPARE_PERIODS) * TICKS_PER_PERIOD;
    const dead = [...this.#gone.keys()].filter((name) => this.directory.members.get(name)?.state === 'dead');
    const names = [...this.#some(this.#others(), 1), ...this.#some(dead, 1)];
    const body: Body = { kind: 'compare', digest: this.directory.digest() };
    const seeds = alone ? this.#options.seeds : this.#some(this.#options.seeds, 1);
    const addresses = new Set([...names.map((name) => this.#addressOf(name)), ...seeds]);
    addresses.delete(this.#options.address);
    for (const address of addresses) this.send(address, body, [this.#self]);
  }

  #sendState(to: string, name: string, wanted: boolean): void {
    const records = this.directory.recordsFor(name);
    for (const bytes of statePackets(this.sender, records, this.#options.maxPacketBytes))
      this.outgoing.push({ to, bytes });
    if (wanted) this.send(to, { kind: 'state', wanted: true });
  }

  // --- outputs

  /** Sends a packet with `first` and as many rumours as fit. */
  send(to: string, body: Body, first: readonly GossipRecord[] = []): void {
    const packet = new PacketWriter(this.sender, body, this.#options.maxPacketBytes);
    for (const record of first) packet.add(record);
    this.#rumours.spread(repetitions(this.directory.members.size), (record) => packet.add(record));
    this.outgoing.push({ to, bytes: packet.finish() });
  }

  #others(): string[] {
    return this.directory.present().filter((name) => name !== this.#options.name);
  }

  #addressOf(name: string): string {
    return this.directory.members.get(name)?.address ?? this.#options.address;
  }

  #nextId(): number {
    return (this.#ids = (this.#ids + 1) % 2 ** 32);
  }

  #some(items: readonly string[], count: number): string[] {
    return sample(items, count, this.#options.random);
  }
}
