import { seededRandom } from '@quorate/runtime';
import type { FaultKind, Simulation } from '@quorate/simulator';

/**
 * Moments at which a crash does the most harm: a node has just become the leader, so others have only a part of what it
 * sent; or a leader has just committed for the first time, perhaps entries of earlier leaders; or a node has just promised
 * something to another node, and the disk may not have it yet.
 */
export type FragileMoment = 'leads' | 'commits' | 'promises';

/** Tells listeners about fragile moments. */
export class FragileMoments {
  readonly #listeners = new Set<(moment: FragileMoment, id: string) => void>();

  notify(moment: FragileMoment, id: string): void {
    for (const listen of this.#listeners) listen(moment, id);
  }

  /** Returns a function that ends it. */
  listen(listener: (moment: FragileMoment, id: string) => void): () => void {
    this.#listeners.add(listener);
    return () => {
      this.#listeners.delete(listener);
    };
  }
}

/** While it lasts, nodes lose their power shortly after such a moment, and are soon back. */
export function crashAt(moments: FragileMoments, wanted: FragileMoment): FaultKind {
  return {
    name: `crash of a node that ${wanted}`,
    draw(simulation, target, random) {
      const dice = seededRandom(Math.floor(random() * 2 ** 32));
      const share = [0.3, 0.7][Math.floor(random() * 2)] ?? 0;
      const afterMs = [1, 10, 50][Math.floor(random() * 3)] ?? 0;
      return {
        name: `crash of a node that ${wanted}`,
        begin: () =>
          moments.listen((moment, id) => {
            if (moment !== wanted || dice() >= share) return;
            restart(simulation, id, dice() * afterMs, dice() * 50, () => target.mayGoDown());
          }),
      };
    },
  };
}

/**
 * While it lasts, a new leader reaches nobody for a while: at once, so that only its own log has what it appends, or from its
 * first commit on, so that the next leader has to keep what this one did not tell it.
 */
export function isolateLeaders(moments: FragileMoments): FaultKind {
  const name = 'isolation of a node that leads';
  return {
    name,
    draw(simulation, _target, random) {
      const dice = seededRandom(Math.floor(random() * 2 ** 32));
      const forMs = [50, 300][Math.floor(random() * 2)] ?? 0;
      return {
        name,
        begin: () =>
          moments.listen((moment, id) => {
            if (moment === 'promises') return;
            const isolate = (): void => {
              simulation.after(dice() * forMs, simulation.network.isolate(id, 'both'));
            };
            if (moment === 'commits') isolate();
            else if (dice() < 0.5) simulation.after(dice() * 5, isolate);
          }),
      };
    },
  };
}

function restart(
  simulation: Simulation,
  id: string,
  inMs: number,
  forMs: number,
  mayGoDown: () => boolean,
): void {
  simulation.after(inMs, () => {
    const node = simulation.nodes.get(id);
    if (node?.up !== true || !mayGoDown()) return;
    node.crash();
    simulation.after(forMs, () => {
      if (!node.up) node.start();
    });
  });
}
