/**
 * The division of topics among relays.
 *
 * Relays that take the same topics divide the partitions, see `assignment.ts`. Relays that differ divide each partition by
 * topic instead. The order of messages holds within a topic, so both keep it.
 */

/** Some topics: those of `only`, or all if it is null, but for those of `without`. */
export interface TopicSet {
  readonly only: readonly string[] | null;
  readonly without: readonly string[];
}

/** A relay that is alive. */
export interface LiveRelay {
  readonly owner: string;
  /** The topics of its handlers, sorted; null if one function takes all. */
  readonly topics: readonly string[] | null;
}

/** Whether the set has the topic. */
export function hasTopic(set: TopicSet, topic: string): boolean {
  return (set.only?.includes(topic) ?? true) && !set.without.includes(topic);
}

/** Whether some topic is in both sets. */
export function overlap(a: TopicSet, b: TopicSet): boolean {
  return (a.only ?? b.only)?.some((topic) => hasTopic(a, topic) && hasTopic(b, topic)) ?? true;
}

/**
 * The topics that `self` takes in each partition where it takes any. Undefined when all relays take the same topics, and so
 * divide whole partitions.
 *
 * The relays with a handler for a topic take its partitions in turns, and so do those with one function for all topics that
 * have no handler. Relays that see the same relays alive thus give each topic of a partition to exactly one.
 */
export function planClaims(
  self: LiveRelay,
  others: readonly LiveRelay[],
  partitions: number,
): Map<number, TopicSet> | undefined {
  const isAlike = ({ topics }: LiveRelay): boolean => JSON.stringify(topics) === JSON.stringify(self.topics);
  if (others.every(isAlike)) return undefined;
  const isOurTurn = (partition: number, takes: (other: LiveRelay) => boolean): boolean => {
    const rivals = others.filter(takes);
    return partition % (rivals.length + 1) === rivals.filter(({ owner }) => owner < self.owner).length;
  };
  const handled = [...new Set(others.flatMap(({ topics }) => topics ?? []))].sort();
  const claims = new Map<number, TopicSet>();
  for (let partition = 0; partition < partitions; partition++) {
    const only = self.topics?.filter((topic) =>
      isOurTurn(partition, ({ topics }) => topics?.includes(topic) === true),
    );
    if (only === undefined) {
      if (isOurTurn(partition, ({ topics }) => topics === null))
        claims.set(partition, { only: null, without: handled });
    } else if (only.length > 0) claims.set(partition, { only, without: [] });
  }
  return claims;
}
