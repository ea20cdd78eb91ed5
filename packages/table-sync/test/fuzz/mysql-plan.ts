// Draws the circumstances of one seed of `npm run fuzz -- mysql-copies`. Pure: a seed always gives the same plan.
import { type CopyRules, Dice, drawGroup, type Group, range } from './mysql-schema.js';

export interface Plan {
  readonly seed: number;
  /** `beside` is a database on the source's own server, so that the copy's writes are in the log. */
  readonly copy: 'postgres' | 'mysql' | 'beside';
  readonly rules: CopyRules;
  readonly groups: readonly Group[];
  /** The steps of each writer. */
  readonly steps: number;
  /** The steps that a writer takes without waiting for the first load. */
  readonly earlySteps: number;
  /** Without migrations and kills, a run has no reason to read a table again or to report an error. */
  readonly hasMigrations: boolean;
  /** Kills, cuts, stops and purges. */
  readonly hasKills: boolean;
  readonly hasXa: boolean;
  /** Some commits wait between the log and their visibility. */
  readonly hasLateCommits: boolean;
  readonly rowImages: readonly string[];
  /** The chances that the copy waits for one more step of a writer: before a snapshot, another request to the source, or its commit. */
  readonly holds: { readonly snapshot: number; readonly source: number; readonly commit: number };
  readonly batchSize: number | undefined;
  readonly usesPromises: boolean;
  /** The server of a copy in MySQL requires a primary key of every table, as managed services do. */
  readonly requiresKeys: boolean;
  /** At the end, a table is dropped in the copy and created again. */
  readonly recreates: boolean;
}

export function planOf(seed: number): Plan {
  const [dice, shapes] = [new Dice(seed, 0), new Dice(seed, 100)];
  const rules: CopyRules = {
    foreignKeys: dice.pick(['none', 'none', 'same', 'same', 'plain']),
    hasUniques: dice.chance(0.7),
    hasZeroDefaults: shapes.chance(0.3),
  };
  const groups = range(dice.pick([1, 2, 2, 3])).map((n) => drawGroup(dice, `g${n}`, rules));
  const requiresKeys = shapes.chance(0.4);
  for (const table of groups.flatMap(({ tables }) => tables))
    if (shapes.chance(0.25))
      table.lacksPrimaryKey = requiresKeys ? 'source' : shapes.pick(['source', 'both']);
  return {
    seed,
    copy: dice.pick(['postgres', 'postgres', 'postgres', 'mysql', 'mysql', 'beside']),
    rules,
    groups,
    steps: Math.ceil(60 / groups.length),
    earlySteps: dice.pick([0, 6]),
    hasMigrations: dice.chance(0.35),
    hasKills: dice.chance(0.4),
    hasXa: dice.chance(0.5),
    hasLateCommits: dice.chance(0.4),
    rowImages: dice.pick([['FULL'], ['FULL'], ['MINIMAL'], ['FULL', 'MINIMAL', 'NOBLOB']]),
    holds: {
      snapshot: dice.pick([0.3, 0.55]),
      source: dice.pick([0, 0.02, 0.1]),
      commit: dice.pick([0, 0.3, 0.5, 0.9]),
    },
    batchSize: dice.pick([undefined, undefined, 3, 10]),
    usesPromises: dice.chance(0.5),
    requiresKeys,
    recreates: rules.foreignKeys === 'none' && shapes.chance(0.5),
  };
}

/** Whether the log may lack the value by which a cascade found its rows. The source must then read the children again. */
export function hidesCascades({ groups, rowImages }: Plan): boolean {
  return groups
    .flatMap(({ tables }) => tables.flatMap(({ references }) => references))
    .some(
      ({ isToUnique, parent }) =>
        isToUnique &&
        (parent.unique?.type.isUnreadable === true || rowImages.some((image) => image !== 'FULL')),
    );
}

/** Whether the copy cleans dates of zeros and NUL. One in MySQL can also hold them, and does so if a text must keep its NUL. */
export function needsCleaning({ groups, copy }: Plan): boolean {
  const types = groups.flatMap(({ tables }) =>
    tables.flatMap(({ columns }) => columns.map(({ type }) => type)),
  );
  if (copy !== 'postgres' && types.some(({ keepsNul }) => keepsNul === true)) return false;
  return types.some((type) => type.needsCleaning === true);
}
