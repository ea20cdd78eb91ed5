/** Splits changes that a constraint refuses together. Pure. */
import type { Change } from '../contract.js';

type Changes<Row> = readonly Change<Row>[];

/** So few changes take fewer statements one by one than in further halves. */
export const FEW_CHANGES = 16;

/**
 * Splits three or more changes in two. Neighbours of one table and kind may come from one statement, whose
 * foreign keys hold only at its end, so the cut is between two such runs if there are two. A change of a key stays with the
 * deletion of its former key.
 */
export function halves<Row>(changes: Changes<Row>): [Changes<Row>, Changes<Row>] {
  const middle = Math.floor(changes.length / 2);
  const cutAt = (at: number): [Changes<Row>, Changes<Row>] => [changes.slice(0, at), changes.slice(at)];
  for (let distance = 0; distance <= middle; distance++)
    for (const at of [middle - distance, middle + distance])
      if (endsRun(changes[at - 1], changes[at])) return cutAt(at);
  return cutAt(changes[middle - 1]?.formerKey === undefined ? middle : middle + 1);
}

function endsRun<Row>(last: Change<Row> | undefined, next: Change<Row> | undefined): boolean {
  if (last === undefined || next === undefined || last.formerKey !== undefined) return false;
  return (
    last.table !== next.table ||
    last.inserted !== next.inserted ||
    (last.row === undefined) !== (next.row === undefined)
  );
}
