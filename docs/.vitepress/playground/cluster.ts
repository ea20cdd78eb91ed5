// Five cores with a network and disks in memory. A run depends only on its protocol, its seed and the viewer's actions, so
// these are all that a link holds:   raft_7_240_80.kill.a_95.write.b   protocol, seed, steps, then each action with its step
import type { Entry, PersistBatch } from '@quorate/durable-log';
import { createPaxos, paxosCodec } from '@quorate/paxos-core';
import { createRaft, raftCodec } from '@quorate/raft-core';
import type { ConsensusCore, MessageCodec } from '@quorate/replicated-log';
import { InvalidOptionError, seededRandom } from '@quorate/runtime';
import { createZab, zabCodec } from '@quorate/zab-core';

export const IDS = ['a', 'b', 'c', 'd', 'e'];
/** Bounds of a run, so that no link freezes the page that opens it. */
export const MAX_STEPS = 30_000;
const MAX_ACTIONS = 500;
const STEPS_PER_TICK = 6;
const PROTOCOLS = {
  raft: { create: createRaft, codec: raftCodec },
  paxos: { create: createPaxos, codec: paxosCodec },
  zab: { create: createZab, codec: zabCodec },
};
const LINK =
  /^(raft|paxos|zab)_(\d{1,9})_(\d{1,5})((?:_\d{1,5}\.(?:(?:kill|start|write)\.[a-e]|(?:cut|mend)\.[a-e]{2}))*)$/;

interface Node {
  /** Undefined while the node is dead. */
  core?: ConsensusCore<unknown> | undefined;
  /** The disk. */
  state: Uint8Array;
  entries: readonly Entry[];
  commit: number;
}

interface Packet {
  readonly from: string;
  readonly to: string;
  readonly bytes: Uint8Array;
  readonly sentAt: number;
  readonly dueAt: number;
}

export class Cluster {
  readonly nodes = new Map<string, Node>(
    IDS.map((id) => [id, { state: new Uint8Array(), entries: [], commit: 0 }]),
  );
  /** Wires that are cut, such as `ab`. */
  readonly cuts = new Set<string>();
  readonly story: string[] = [];
  packets: Packet[] = [];
  steps = 0;
  readonly #actions: string[] = [];
  readonly #told = new Set<string>();
  readonly #random: () => number;
  readonly #codec: MessageCodec<unknown>;
  #writes = 0;

  constructor(
    readonly protocol: keyof typeof PROTOCOLS,
    readonly seed: number,
  ) {
    this.#random = seededRandom(seed);
    this.#codec = PROTOCOLS[protocol].codec({ group: 'playground' });
    for (const [id, node] of this.nodes) this.#start(id, node);
  }

  /** Runs everything that a link describes. Throws `InvalidOptionError` for any other text. */
  static replay(link: string): Cluster {
    const [, protocol, seed, steps, actions = ''] = LINK.exec(link) ?? [];
    if (protocol === undefined) throw new InvalidOptionError('link', link, 'a link of this playground');
    const cluster = new Cluster(protocol as Cluster['protocol'], Number(seed));
    for (const action of actions.split('_').slice(1)) {
      const [at, verb = '', target = ''] = action.split('.');
      cluster.advance(Number(at) - cluster.steps);
      cluster.act(verb, target);
    }
    cluster.advance(Number(steps) - cluster.steps);
    return cluster;
  }

  get link(): string {
    return [this.protocol, this.seed, this.steps, ...this.#actions].join('_');
  }

  get isOver(): boolean {
    return this.steps >= MAX_STEPS || this.#actions.length >= MAX_ACTIONS;
  }

  /** The living node that leads in the highest term. */
  get leader(): string | undefined {
    const states = [...this.nodes.values()].flatMap(({ core }) => core?.status() ?? []);
    return states.filter(({ id, leader }) => id === leader).sort((one, other) => other.term - one.term)[0]
      ?.id;
  }

  /** The writes on the disk of a node. */
  log(id: string): readonly { readonly text: string; readonly committed: boolean }[] {
    const { entries = [], commit = 0 } = this.nodes.get(id) ?? {};
    return entries
      .filter(({ kind }) => kind === 'command')
      .map((entry) => ({ text: textOf(entry), committed: entry.index <= commit }));
  }

  /** Does `kill`, `start` or `write` at a node, or `cut` or `mend` to a wire. */
  act(verb: string, target: string): void {
    if (this.isOver) return;
    this.#actions.push(`${this.steps}.${verb}.${target}`);
    this.story.push(
      `${this.steps}: you ${verb === 'write' ? 'write at' : verb} ${target.split('').join('–')}`,
    );
    if (verb === 'cut') this.cuts.add(target);
    if (verb === 'mend') this.cuts.delete(target);
    const node = this.nodes.get(target);
    if (node === undefined) return;
    if (verb === 'kill') node.core = undefined;
    if (verb === 'start') this.#start(target, node);
    if (verb === 'write') {
      const text = String(++this.#writes);
      node.core?.propose([new TextEncoder().encode(text)], [text]);
    }
    this.#execute(node);
  }

  advance(steps: number): void {
    for (let left = steps; left > 0 && !this.isOver; left--) {
      this.steps++;
      const passing = this.packets.filter(({ from, to }) => !this.cuts.has([from, to].sort().join('')));
      this.packets = passing.filter(({ dueAt }) => dueAt > this.steps);
      for (const { from, to, bytes, dueAt } of passing)
        if (dueAt === this.steps) this.nodes.get(to)?.core?.step(from, this.#codec.decode(bytes));
      for (const [at, node] of [...this.nodes.values()].entries()) {
        if (this.steps % STEPS_PER_TICK === at) node.core?.tick();
        this.#execute(node);
      }
    }
  }

  #start(id: string, node: Node): void {
    const { state, entries } = node;
    node.core = PROTOCOLS[this.protocol].create({
      id,
      seed: Math.floor(this.#random() * 2 ** 31),
      membership: { voters: IDS, learners: [] },
      recovered: { loaded: { state, first: 1, last: entries.length }, entries },
    });
  }

  /** The whole driver: stores, sends and applies what the core asks for. Logs are never compacted, so there are no snapshots. */
  #execute(node: Node): void {
    const { core } = node;
    while (core?.hasEffects() === true) {
      const { seq, persist, sendNow, sendAfterPersist, committed, results } = core.takeEffects();
      if (persist) store(node, persist);
      core.persisted(seq);
      for (const { to, message } of [...sendNow, ...sendAfterPersist]) this.#send(core.id, to, message);
      const { leader, term } = core.status();
      if (leader === core.id) this.#tell(`${leader} leads in term ${term}`);
      for (const result of results) if (!result.ok) this.#tell(`write ${result.id} fails: ${result.reason}`);
      for (const entry of committed) {
        if (entry.kind === 'command') this.#tell(`write ${textOf(entry)} is committed`);
        node.commit = entry.index;
        core.applied(entry.index);
      }
    }
  }

  #send(from: string, to: string, message: unknown): void {
    // A wire keeps the order of its messages.
    const before = this.packets.findLast((one) => one.from === from && one.to === to)?.dueAt ?? 0;
    const dueAt = Math.max(before, this.steps + 4 + Math.floor(this.#random() * 3));
    this.packets.push({ from, to, bytes: this.#codec.encode(message), sentAt: this.steps, dueAt });
  }

  #tell(news: string): void {
    if (!this.#told.has(news)) this.story.push(`${this.steps}: ${news}`);
    this.#told.add(news);
  }
}

function store(
  node: Node,
  { state = node.state, truncateFrom = Number.POSITIVE_INFINITY, entries }: PersistBatch,
): void {
  node.state = state;
  node.entries = [...node.entries.filter(({ index }) => index < truncateFrom), ...entries];
}

function textOf({ data }: Entry): string {
  return new TextDecoder().decode(data);
}
