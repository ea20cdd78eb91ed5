/** A load begins again this often for a statement that waits for its lock. After that, the statement has to wait. */
const MAX_YIELDS = 3;

/** The interruptions of a reader's loads since its last whole one. They make sure that a load ends at last. */
export class LoadHistory {
  /** The object ids of tables that changed before their turn. The next load locks them from its start. */
  readonly volatile = new Set<string>();
  yields = 0;
  /** The stamp of each table's definition in its last load, by object id. These outlast the load. */
  readonly stamps = new Map<string, string>();

  get mayYield(): boolean {
    return this.yields < MAX_YIELDS;
  }

  /** Forgets the stamps of tables that are no longer published, such as dropped partitions. */
  keepOnly(tables: readonly { readonly oid: string }[]): void {
    const published = new Set(tables.map(({ oid }) => oid));
    for (const oid of this.stamps.keys()) if (!published.has(oid)) this.stamps.delete(oid);
  }

  finished(): void {
    this.volatile.clear();
    this.yields = 0;
  }
}
