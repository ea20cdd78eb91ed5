/** Orders tables so that each comes after those that its foreign keys refer to. A cycle is cut where it is found. */
export function parentsFirst<T>(tables: readonly T[], refersTo: (child: T, parent: T) => boolean): T[] {
  const visited = new Set<T>();
  const ordered: T[] = [];
  const visit = (table: T): void => {
    if (visited.has(table)) return;
    visited.add(table);
    for (const other of tables) if (refersTo(table, other)) visit(other);
    ordered.push(table);
  };
  tables.forEach(visit);
  return ordered;
}
