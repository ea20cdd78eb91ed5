import type { Scenario, SimProcess, Simulation } from '@quorate/simulator';
import { nemesis } from '@quorate/simulator';
import type { Link } from '@quorate/transport';
import { type Datagrams, type Gossip, joinGossip } from '@quorate/transport/gossip';

const NODES = ['n0', 'n1', 'n2', 'n3', 'n4', 'n5', 'n6', 'n7'];
const PERIOD_MS = 1_000;
/** Each node of the simulated network has one address. */
const addressOf = (id: string): string => `${id}:1`;

/** Gossip over a link of the simulated network. */
function datagrams(link: Link): Datagrams {
  return {
    maxBytes: 1_400,
    async start(receive) {
      await link.start({
        frame: (from, _session, bytes) => {
          receive(addressOf(from), bytes);
        },
        up: () => undefined,
        down: () => undefined,
      });
      return addressOf(link.self);
    },
    send(to, bytes) {
      link.send(to.slice(0, -2), bytes);
    },
    close: () => link.close(0),
  };
}

/** Totals over all seeds of this process. */
export const seen = { broadcasts: 0, missed: 0 };

/** Starts a cluster whose members publish their number of starts as a value, and number their broadcasts. */
export class Cluster {
  readonly running = new Map<string, Gossip>();
  /** Called when a node's list of members changed. */
  changed: (id: string, gossip: Gossip) => void = () => undefined;

  constructor(
    readonly simulation: Simulation,
    readonly names: readonly string[] = NODES,
  ) {
    for (const id of names) simulation.node(id, (process) => this.#boot(process));
  }

  async #boot({ id, link, runtime, restarts }: SimProcess): Promise<void> {
    this.running.delete(id);
    const gossip = await joinGossip({
      self: id,
      clusterId: 'simulated',
      datagrams: datagrams(link),
      seeds: this.names.slice(0, 2).map(addressOf),
      auth: 'none',
      periodMs: PERIOD_MS,
      runtime,
      onError: () => undefined,
    });
    this.running.set(id, gossip);
    gossip.set('starts', String(restarts));
    gossip.onChange(() => {
      this.changed(id, gossip);
    });
    const last = new Map<string, number>();
    gossip.onBroadcast(({ from, payload, missed }) => {
      const [life = 0, number = 0] = Buffer.from(payload).toString().split('/').map(Number);
      const stamp = life * 1e6 + number;
      if (stamp <= (last.get(from) ?? 0))
        this.simulation.fail('order', `${id} got ${from} ${String(stamp)} late`);
      last.set(from, stamp);
      seen.broadcasts++;
      seen.missed += missed;
    });
    for (let number = 1; ; number++) {
      await new Promise<void>((resolve) => runtime.setTimer(500 + 1_000 * runtime.random(), resolve));
      gossip.broadcast(Buffer.from(`${String(restarts + 1)}/${String(number)}`));
    }
  }

  /** Whether all nodes that run list each other, and nobody else, with their values. */
  agrees(): boolean {
    const up = this.names.filter((id) => this.simulation.nodes.get(id)?.up === true);
    return up.every((id) => {
      const gossip = this.running.get(id);
      if (gossip === undefined) return false;
      const listed = gossip.members().filter(({ state }) => state !== 'flapping');
      const flapping = gossip.members().length - listed.length;
      const values = gossip.values('starts');
      return (
        listed.length + flapping >= up.length &&
        listed.every(({ name, state }) => state === 'alive' && up.includes(name)) &&
        up.every((name) => values.get(name) === this.running.get(name)?.values('starts').get(name))
      );
    });
  }
}

/** Faults of every kind; afterwards all members must find each other within a bounded time. */
export const faults: Scenario = {
  name: 'gossip-faults',
  options: { network: { kind: 'datagram', loss: 0.02, duplicate: 0.01 }, clock: { maxDriftPpm: 200 } },
  async run(simulation) {
    const cluster = new Cluster(simulation);
    await simulation.runUntil(() => cluster.agrees(), 60_000);
    nemesis(simulation, { durationMs: 120_000 });
    await simulation.runFor(120_000);
    simulation.heal();
    // A comparison with somebody who was thought dead happens every 30 periods.
    await simulation.runUntil(() => cluster.agrees(), 240_000);
  },
};

/** A network that loses every twentieth packet, and members that pause for a moment: nobody who lives is declared dead. */
export const quiet: Scenario = {
  name: 'gossip-quiet',
  options: { network: { kind: 'datagram', loss: 0.05, straggle: 0.01 } },
  async run(simulation) {
    const cluster = new Cluster(simulation);
    await simulation.runUntil(() => cluster.agrees(), 60_000);
    cluster.changed = (id, gossip) => {
      const { length } = gossip.members();
      if (length < NODES.length) simulation.fail('present', `${id} lists ${String(length)} members`);
    };
    await simulation.runFor(600_000);
  },
};

/** If gossip misses a member, one of the next two comparisons of the whole state reaches it. */
const REFUTATION_PERIODS = 60;

/** How many periods it took, over all seeds of this process. */
export const periods = {
  /** Until every member has dropped a dead one. */
  detection: [] as number[],
  /** Until every member lists one again that had been cut off. */
  comeback: [] as number[],
  /** Until every member lists a living one again that was taken for dead: a false positive. */
  mistake: [] as number[],
};

/**
 * Up to a tenth of the packets is lost, and one member is slow: it hears everything up to two periods late. Another one
 * dies, and a third is cut off until all take it for dead. Both are dropped in time, and every member that answers
 * refutes its death.
 */
export const detection: Scenario = {
  name: 'gossip-detection',
  options: { network: { kind: 'datagram' } },
  async run(simulation) {
    const { network } = simulation;
    const [slow, dead, cutOff] = ['n5', 'n6', 'n7'];
    const cluster = new Cluster(simulation);
    await simulation.runUntil(() => cluster.agrees(), 60_000);
    network.configure({ loss: simulation.random() / 10 });
    const lag = (): void => {
      const clogs = NODES.filter((id) => id !== slow).map((id) => network.clog(id, slow));
      simulation.after(2 * PERIOD_MS * simulation.random(), () => {
        for (const undo of clogs) undo();
        simulation.after(50, lag);
      });
    };
    lag();
    const others = NODES.filter((id) => id !== dead && id !== cutOff);
    const lists = (id: string, member: string): boolean =>
      cluster.running
        .get(id)
        ?.members()
        .some(({ name }) => name === member) === true;
    const isRight = (id: string): boolean => others.every((member) => lists(id, member));
    let [erred, erringFor] = [false, 0];
    cluster.changed = (id) => {
      erred ||= others.includes(id) && !isRight(id);
    };
    const period = async (): Promise<void> => {
      await simulation.runFor(PERIOD_MS);
      if (!erred) return;
      if (++erringFor > REFUTATION_PERIODS) throw new Error('a living member stays dead');
      if (!others.every(isRight)) return;
      periods.mistake.push(erringFor);
      [erred, erringFor] = [false, 0];
    };
    const within = async (most: number, what: string, holds: (id: string) => boolean): Promise<number> => {
      for (let count = 1; count <= most; count++) {
        await period();
        if (others.every(holds)) return count;
      }
      throw new Error(`${what} after ${String(most)} periods`);
    };
    for (let count = 0; count < 10; count++) await period();
    simulation.nodes.get(dead)?.crash();
    periods.detection.push(await within(45, 'the dead member is still listed', (id) => !lists(id, dead)));
    const reconnect = network.isolate(cutOff);
    await within(45, 'the member that is cut off is still listed', (id) => !lists(id, cutOff));
    reconnect();
    periods.comeback.push(
      await within(REFUTATION_PERIODS, 'a member that answers is still dead', (id) => lists(id, cutOff)),
    );
    while (erringFor > 0) await period();
  },
};
