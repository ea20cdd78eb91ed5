const MAX_ENTRIES = 20_000;

/** A map of endpoints that forgets the entry which was written longest ago. */
export class RecentMap<Value> extends Map<string, Value> {
  override set(key: string, value: Value): this {
    this.delete(key);
    if (this.size >= MAX_ENTRIES) this.delete(this.keys().next().value ?? '');
    return super.set(key, value);
  }
}
