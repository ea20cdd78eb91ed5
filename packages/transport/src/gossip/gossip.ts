import {
  type ErrorReporter,
  errorReporter,
  type Health,
  identifierOption,
  InvalidOptionError,
  numberOption,
  optionNames,
  QuorateError,
  type Runtime,
  sleep,
  systemRuntime,
  type Timer,
} from '@quorate/runtime';
import { MalformedBytesError } from '@quorate/runtime/bytes';
import { detached, HealthTracker } from '@quorate/runtime/internal';
import type { NodeId, Unsubscribe } from '../contract.js';
import { TransportError } from '../errors.js';
import { parseAddress, secretBytes, type SharedSecret } from '../tcp/options.js';
import { Inbox, KEPT, Outbox } from './broadcasts.js';
import {
  type Gossip,
  type GossipBroadcast,
  gossipEvents,
  type GossipMember,
  type GossipOptions,
  type GossipRefusedEvent,
} from './contract.js';
import { MAX_TOPICS } from './directory.js';
import { Flapping } from './flapping.js';
import { MAX_SHORT_BYTES, MAX_VALUE_BYTES, type Packet, PacketWriter, readPacket } from './packets.js';
import { isPresent } from './records.js';
import { Seal, SEAL_BYTES } from './seal.js';
import { TICKS_PER_PERIOD } from './suspicion.js';
import { LEAVING_TICKS, Swim } from './swim.js';
import type { Datagrams } from './udp.js';

/**
 * Joins a cluster, or starts one. Resolves when a seed has answered or `joinTimeoutMs` has passed.
 *
 * Rejects with `NAME_TAKEN` if a living process of the cluster has the same name, and with the error of the network, such as
 * a port that is taken. Throws `InvalidOptionError` for invalid options.
 */
export async function joinGossip(options: GossipOptions): Promise<Gossip> {
  optionNames('joinGossip', options, {
    self: true,
    clusterId: true,
    datagrams: true,
    seeds: true,
    auth: true,
    periodMs: true,
    joinTimeoutMs: true,
    runtime: true,
    onError: true,
    logger: true,
  });
  const node = new GossipNode(options);
  try {
    await node.join();
    return node;
  } catch (error) {
    await node.stop();
    throw error;
  }
}

class GossipNode implements Gossip {
  readonly self: NodeId;
  address = '';
  readonly #options: GossipOptions;
  readonly #datagrams: Datagrams;
  readonly #runtime: Runtime;
  readonly #tickMs: number;
  readonly #joinTimeoutMs: number;
  readonly #report: ErrorReporter;
  readonly #health: HealthTracker;
  #seal: Seal;
  #swim: Swim | undefined;
  readonly #flapping = new Flapping();
  readonly #inbox = new Inbox();
  readonly #outbox = new Outbox();
  readonly #listeners = new Set<() => void>();
  readonly #receivers = new Set<(broadcast: GossipBroadcast) => void>();
  /** The broadcasts that were lost in this period, by their sender. */
  readonly #lost = new Map<NodeId, number>();
  #ticks = 0;
  #joined = false;
  #timer: Timer | undefined;
  #closing: Promise<void> | undefined;

  constructor(options: GossipOptions) {
    this.#options = options;
    this.self = identifierOption('self', options.self);
    shortText('clusterId', options.clusterId);
    for (const [at, seed] of (options.seeds ?? []).entries()) parseAddress(`seeds[${String(at)}]`, seed);
    this.#datagrams = options.datagrams;
    this.#runtime = options.runtime ?? systemRuntime;
    this.#tickMs = numberOption('periodMs', options.periodMs ?? 1_000, { min: 10 }) / TICKS_PER_PERIOD;
    this.#joinTimeoutMs = numberOption('joinTimeoutMs', options.joinTimeoutMs ?? 5_000);
    this.#report = errorReporter(this.#runtime, options);
    this.#health = new HealthTracker(this.#runtime, {
      stalledAfterMs: Infinity,
      report: (error) => {
        this.#report(error, `${this.self} is alone`);
      },
    });
    this.#seal = this.#sealWith(secretsOf(options.auth));
  }

  async join(): Promise<void> {
    const { seeds = [], clusterId } = this.#options;
    const runtime = this.#runtime;
    this.address = await this.#datagrams.start((from, bytes) => {
      this.#receive(from, bytes);
    });
    const swim = new Swim({
      name: this.self,
      address: this.address,
      cluster: clusterId,
      seeds,
      life: Math.floor(runtime.random() * 2 ** 32),
      maxPacketBytes: this.#datagrams.maxBytes - SEAL_BYTES,
      random: () => runtime.random(),
    });
    this.#swim = swim;
    this.#tick();
    const until = runtime.monotonic() + this.#joinTimeoutMs;
    const alone = seeds.every((seed) => seed === this.address);
    while (!alone && swim.rival === undefined && (!swim.joined || swim.claiming)) {
      if (!swim.claiming && runtime.monotonic() >= until) {
        const why = 'they may be down, belong to another cluster or have another secret';
        this.#report(
          new Error(`none of ${seeds.join(', ')} answered; ${why}`),
          `${this.self} is alone for now`,
        );
        break;
      }
      await sleep(runtime, this.#tickMs);
    }
    if (swim.rival !== undefined) {
      throw new TransportError('NAME_TAKEN', `${this.self} is the name of a living node at ${swim.rival}`, {
        definite: true,
      });
    }
    swim.ownName();
    this.#joined = true;
  }

  get maxPayload(): number {
    const bytes = new PacketWriter(
      this.#running.sender,
      { kind: 'broadcast', number: Number.MAX_SAFE_INTEGER, payload: new Uint8Array() },
      Infinity,
    ).length;
    return this.#datagrams.maxBytes - SEAL_BYTES - bytes - 10;
  }

  health(): Health {
    return this.#health.health();
  }

  members(): readonly GossipMember[] {
    const known = [...this.#running.directory.members.values()];
    return known.flatMap((member): GossipMember[] => {
      const { name, address, state } = member;
      if (this.#flapping.has(name)) return [{ name, address, state: 'flapping' }];
      return state === 'alive' || state === 'suspect' ? [{ name, address, state }] : [];
    });
  }

  set(topic: string, value: string | undefined): void {
    shortText('topic', topic);
    if (value !== undefined && (typeof value !== 'string' || Buffer.byteLength(value) > MAX_VALUE_BYTES)) {
      throw new InvalidOptionError('value', value, `a string of at most ${String(MAX_VALUE_BYTES)} bytes`);
    }
    const own = this.#running.directory.values.get(this.self);
    if (own?.has(topic) !== true && (own?.size ?? 0) >= MAX_TOPICS) {
      throw new InvalidOptionError('topic', topic, `one of at most ${String(MAX_TOPICS)} topics`);
    }
    this.#running.set(topic, value);
    this.#changed();
  }

  values(topic: string): ReadonlyMap<NodeId, string> {
    const values = new Map<NodeId, string>();
    for (const { name } of this.members()) {
      const text = this.#running.directory.values.get(name)?.get(topic)?.text;
      if (text !== undefined) values.set(name, text);
    }
    return values;
  }

  broadcast(payload: Uint8Array): void {
    const { maxPayload } = this;
    if (payload.length > maxPayload) {
      throw new TransportError(
        'TOO_LARGE',
        `a broadcast of ${String(payload.length)} bytes, where ${String(maxPayload)} fit into a packet`,
        { definite: true },
      );
    }
    const swim = this.#running;
    const copy = new Uint8Array(payload);
    const number = this.#outbox.add(copy);
    swim.published = number;
    for (const member of swim.directory.members.values()) {
      if (member.name === this.self || !isPresent(member)) continue;
      swim.send(member.address, { kind: 'broadcast', number, payload: copy });
      // The answer names its process, so that a later one can be told from it.
      if (this.#outbox.address(member.name))
        swim.send(member.address, { kind: 'ping', id: 0, name: member.name });
    }
    this.#sendAll();
  }

  onBroadcast(listen: (broadcast: GossipBroadcast) => void): Unsubscribe {
    this.#receivers.add(listen);
    return () => void this.#receivers.delete(listen);
  }

  onChange(listen: () => void): Unsubscribe {
    this.#listeners.add(listen);
    return () => void this.#listeners.delete(listen);
  }

  setSecrets(secrets: readonly SharedSecret[]): void {
    this.#seal = this.#sealWith(secretsOf({ secret: secrets }));
  }

  close(): Promise<void> {
    return (this.#closing ??= this.#leave());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #leave(): Promise<void> {
    const swim = this.#running;
    swim.leave();
    this.#sendAll();
    for (let tick = 0; tick < LEAVING_TICKS && swim.joined && !swim.quiet; tick++) {
      await sleep(this.#runtime, this.#tickMs);
    }
    await this.stop();
  }

  async stop(): Promise<void> {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#health.stopped();
    this.#listeners.clear();
    this.#receivers.clear();
    await this.#datagrams.close();
  }

  get #running(): Swim {
    if (this.#swim === undefined)
      throw new TransportError('CLOSED', 'gossip has not started', { definite: true });
    return this.#swim;
  }

  #sealWith(secrets: readonly Uint8Array[]): Seal {
    return new Seal(secrets, this.#options.clusterId, this.#runtime);
  }

  #tick(): void {
    const swim = this.#running;
    this.#timer = this.#runtime.setTimer(this.#tickMs, () => {
      this.#tick();
    });
    this.#ticks++;
    swim.tick();
    for (const { to, from, until } of this.#inbox.tick()) {
      const origin = swim.directory.members.get(to);
      if (origin !== undefined && swim.mayAnswer(origin))
        swim.send(origin.address, { kind: 'repeat', from, until });
    }
    if (this.#ticks % TICKS_PER_PERIOD === 0) this.#reportLosses();
    if (!swim.cutOff) this.#health.regains('members');
    // `join` reports a node that has never had company.
    else if (!this.#health.hasProblems)
      this.#health.lacks('members', this.#alone(), { reportAfterMs: swim.joined ? 0 : Infinity });
    if (this.#flapping.settle(this.#period)) this.#changed();
    this.#after(swim);
    if (swim.rival === undefined || !this.#joined) return;
    this.#report(
      new Error(`another process at ${swim.rival} has the same name`),
      `${this.self} is not unique`,
    );
    swim.rival = undefined;
  }

  #reportLosses(): void {
    for (const [from, count] of this.#lost) {
      const message =
        `${String(count)} broadcasts of ${from} did not arrive, and a sender keeps only its last ${String(KEPT)}. ` +
        'Reload what they would have changed when `missed` is above 0, and send large bursts over a transport';
      this.#report(new QuorateError('MESSAGES_LOST', message), `${this.self} has missed broadcasts`);
    }
    this.#lost.clear();
  }

  #alone(): Error {
    const cure = 'Start them, open the UDP port between them, and give all the same clusterId and secret';
    return new QuorateError('MEMBERS_MISSING', `${this.self} reaches no other member. ${cure}`);
  }

  get #period(): number {
    return Math.floor(this.#ticks / TICKS_PER_PERIOD);
  }

  #receive(from: string, sealed: Uint8Array): void {
    const swim = this.#swim;
    if (swim === undefined) return;
    const refuse = (reason: GossipRefusedEvent['reason']): void => {
      gossipEvents.refused.publish({ self: this.self, from, reason, bytes: sealed.length });
    };
    const bytes = this.#seal.open(sealed);
    if (bytes === undefined) {
      refuse('authentication');
      return;
    }
    let packet: Packet;
    try {
      packet = readPacket(bytes);
    } catch (error) {
      if (!(error instanceof MalformedBytesError)) throw error;
      refuse('malformed');
      return;
    }
    if (packet.sender.cluster !== this.#options.clusterId) {
      refuse('cluster');
      return;
    }
    swim.receive(from, packet);
    if (packet.sender.name !== this.self) this.#receiveBroadcasts(from, packet, swim);
    this.#after(swim);
  }

  #receiveBroadcasts(address: string, { sender: { name, life, published }, body }: Packet, swim: Swim): void {
    this.#outbox.meet(name, life);
    if (body.kind === 'broadcast') this.#inbox.hear(name, life, published, body.number, body.payload);
    else this.#inbox.hear(name, life, published);
    if (body.kind === 'forgotten') this.#inbox.skip(name, body.before, published);
    if (body.kind !== 'repeat') return;
    const { oldest, again } = this.#outbox.between(name, body.from, body.until);
    if (body.from < oldest) swim.send(address, { kind: 'forgotten', before: oldest });
    for (const [number, payload] of again) swim.send(address, { kind: 'broadcast', number, payload });
  }

  /** Carries out what the core decided: sends packets, delivers broadcasts, and reports changes. */
  #after(swim: Swim): void {
    this.#sendAll();
    const { changed } = swim;
    swim.changed = [];
    for (const record of changed) {
      if (record.kind === 'value') continue;
      this.#flapping.note(record.name, isPresent(record), this.#period);
      if (isPresent(record)) this.#inbox.introduce(record.name);
    }
    if (changed.length > 0) this.#changed();
    const { deliveries } = this.#inbox;
    this.#inbox.deliveries = [];
    for (const delivery of deliveries) {
      const { from, missed } = delivery;
      if (missed > 0 && this.#receivers.size > 0) this.#lost.set(from, (this.#lost.get(from) ?? 0) + missed);
      for (const receive of this.#receivers) this.#tell(() => receive(delivery));
    }
  }

  #sendAll(): void {
    const swim = this.#running;
    const { outgoing } = swim;
    swim.outgoing = [];
    for (const { to, bytes } of outgoing) this.#datagrams.send(to, this.#seal.close(bytes));
  }

  #changed(): void {
    for (const listen of this.#listeners) this.#tell(listen);
  }

  #tell(listener: () => void): void {
    try {
      detached(listener);
    } catch (error) {
      this.#report(error, 'a listener of gossip failed');
    }
  }
}

function shortText(option: string, value: string): void {
  const bytes = Buffer.byteLength(identifierOption(option, value));
  if (bytes > MAX_SHORT_BYTES) {
    throw new InvalidOptionError(option, value, `of at most ${String(MAX_SHORT_BYTES)} bytes`);
  }
}

function secretsOf(auth: GossipOptions['auth']): readonly Uint8Array[] {
  if (auth === 'none') return [];
  // A caller without types may have left this out, and the secret may be an environment variable that is not set.
  const secret = (auth as { readonly secret?: SharedSecret | readonly SharedSecret[] } | undefined)?.secret;
  const secrets = Array.isArray(secret) ? (secret as readonly SharedSecret[]) : [secret as SharedSecret];
  if (secrets.length === 0) throw new InvalidOptionError('auth.secret', secrets, 'at least one secret');
  return secrets.map(secretBytes);
}
