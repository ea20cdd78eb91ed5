import { balance, plan, type RangedPlacement, TOKENS } from '@quorate/hash-ring';
import { listPanel, type Panel, type PanelRow } from '@quorate/inspector';
import { optionNames } from '@quorate/runtime';

/** Options of {@link ringPanel}. */
export interface RingPanelOptions {
  /** The load of a node in a unit of yours, such as keys or open requests. @defaultValue none is shown */
  readonly load?: (node: string) => number;
}

/**
 * A panel of the placement that `current` returns: each node's share of the keys, its load, and the keys that it gained and gave
 * up between the last two placements that the panel has seen. It looks when it is made, and while somebody watches.
 */
export function ringPanel(current: () => RangedPlacement, options: RingPanelOptions = {}): Panel {
  optionNames('ringPanel', options, { load: true });
  const { load } = options;
  let seen = current();
  let movement: ReturnType<typeof compare> | undefined;
  return listPanel({
    name: 'Ring',
    columns: [
      'node',
      'zone',
      'weight',
      'share',
      ...(load === undefined ? [] : ['load']),
      'gained',
      'gave up',
    ],
    empty: 'The placement has no nodes.',
    bars: ['share', 'gained', 'gave up'],
    list() {
      const now = current();
      if (movement === undefined || now.checksum !== seen.checksum) {
        // Placements that hash differently cannot be compared.
        movement = compare(seen.tokenSpace === now.tokenSpace ? seen : now, now);
        seen = now;
      }
      const { shares, gained, given, moved } = movement;
      const rows = [...new Set([...shares.keys(), ...given.keys()])].map((id): PanelRow => {
        const node = now.node(id);
        return {
          id,
          cells: {
            node: id,
            zone: node?.zone,
            weight: node?.weight ?? 'has left',
            share: shares.get(id),
            load: node && load?.(id),
            gained: gained.get(id),
            'gave up': given.get(id),
          },
        };
      });
      return {
        rows,
        summary: {
          strategy: now.strategy,
          epoch: now.epoch,
          checksum: now.checksum,
          'moved, %': Math.round(moved * 1_000) / 10,
        },
      };
    },
  });
}

function compare(before: RangedPlacement, after: RangedPlacement) {
  const { moves, movedFraction: moved } = plan(before, after);
  const [gained, given] = [new Map<string, number>(), new Map<string, number>()];
  for (const { start, end, from, to } of moves) {
    const share = (end - start + 1) / TOKENS;
    gained.set(to, (gained.get(to) ?? 0) + share);
    given.set(from[0], (given.get(from[0]) ?? 0) + share);
  }
  return { shares: new Map(balance(after).nodes.map(({ id, share }) => [id, share])), gained, given, moved };
}
