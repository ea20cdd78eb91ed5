// The core of one protocol alone: three nodes in this process that pass messages in memory and write to memory.
import { founding, type ConsensusCore, type Effects, type Recovered } from '@quorate/replicated-log';
import { systemRuntime } from '@quorate/runtime';
import { type CoreName, coreOf } from '../src/node/cores.js';

/** The parent's request: how many proposals to keep under way, and for how long. */
export interface ProposalsWanted {
  readonly window: number;
  readonly forMs: number;
}

/** The result of a run. */
export interface ProposalsRun {
  readonly count: number;
  readonly ms: number;
  readonly cpuUs: number;
}

const VOTERS = ['a', 'b', 'c'];
const COMMAND = new Uint8Array(256).fill(7);
const SNAPSHOT_ENTRIES = 10_000;
const KEPT_ENTRIES = 1_000;
/** The clock is read once per this many turns, so that its cost does not matter. */
const TURNS = 16;
const NOTHING: Recovered = { loaded: { state: new Uint8Array(), first: 1, last: 0 }, entries: [] };

class Node {
  inbox: { readonly from: string; readonly message: unknown }[] = [];
  snapshotAt = SNAPSHOT_ENTRIES;

  constructor(readonly core: ConsensusCore<unknown>) {}
}

class Trio {
  readonly #nodes: ReadonlyMap<string, Node>;
  readonly #leader: ConsensusCore<unknown>;
  #proposals = 0;

  constructor(name: CoreName) {
    this.#nodes = new Map(
      VOTERS.map((id, at) => [id, new Node(coreOf(name, id, founding(VOTERS)).core(NOTHING, at + 1))]),
    );
    let leader: ConsensusCore<unknown> | undefined;
    for (let ticks = 0; leader === undefined; ticks++) {
      if (ticks > 1_000) throw new Error(`${name} elects nobody`);
      for (const { core } of this.#nodes.values()) core.tick();
      for (let turns = 0; turns < 20; turns++) this.turn();
      leader = [...this.#nodes.values()].find(({ core }) => core.status().leader === core.id)?.core;
    }
    this.#leader = leader;
  }

  propose(count: number): void {
    for (let left = count; left > 0; left--)
      this.#leader.propose([COMMAND], [`a/${String(++this.#proposals)}`]);
  }

  /** Processes the effects of every node once. Returns how many proposals the leader applied. */
  turn(): number {
    let applied = 0;
    for (const node of this.#nodes.values()) {
      const { core } = node;
      if (node.inbox.length > 0) {
        const messages = node.inbox;
        node.inbox = [];
        for (const { from, message } of messages) core.step(from, message);
      }
      while (core.hasEffects()) {
        const effects = core.takeEffects();
        this.#post(core.id, effects.sendNow);
        core.persisted(effects.seq);
        this.#post(core.id, effects.sendAfterPersist);
        const last = effects.committed.at(-1);
        if (last === undefined) continue;
        core.applied(last.index);
        if (core === this.#leader)
          for (const { kind } of effects.committed) if (kind === 'command') applied++;
        if (last.index < node.snapshotAt) continue;
        node.snapshotAt = last.index + SNAPSHOT_ENTRIES;
        const meta = core.snapshotMeta();
        if (meta !== undefined) core.compact(meta, meta.index - KEPT_ENTRIES);
      }
    }
    return applied;
  }

  #post(from: string, envelopes: Effects<unknown>['sendNow']): void {
    for (const { to, message } of envelopes) this.#nodes.get(to)?.inbox.push({ from, message });
  }
}

function run(trio: Trio, { window, forMs }: ProposalsWanted): ProposalsRun {
  const startMs = systemRuntime.monotonic();
  const cpu = process.cpuUsage();
  let count = 0;
  let underWay = 0;
  let ms = 0;
  while (ms < forMs) {
    for (let turns = 0; turns < TURNS; turns++) {
      if (underWay < window) trio.propose(window - underWay);
      const applied = trio.turn();
      underWay = window - applied;
      count += applied;
    }
    ms = systemRuntime.monotonic() - startMs;
  }
  const { user, system } = process.cpuUsage(cpu);
  // Proposals under way must not count for the next run.
  while (underWay > 0) underWay -= trio.turn();
  return { count, ms, cpuUs: user + system };
}

const trio = new Trio(JSON.parse(process.argv[2] ?? '') as CoreName);
process.on('message', (wanted: ProposalsWanted) => process.send?.(run(trio, wanted)));
process.on('disconnect', () => process.exit());
process.send?.('ready');
