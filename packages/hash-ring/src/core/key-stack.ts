interface Link {
  readonly key: string;
  below: Link | undefined;
  above: Link | undefined;
}

/** Keys in the order of their arrival. Unlike a `Set`, it finds the last one without passing all others. */
export class KeyStack {
  readonly #links = new Map<string, Link>();
  #top: Link | undefined;

  get size(): number {
    return this.#links.size;
  }

  get last(): string | undefined {
    return this.#top?.key;
  }

  /** Adds a key that it does not have. */
  add(key: string): void {
    const link: Link = { key, below: this.#top, above: undefined };
    if (this.#top !== undefined) this.#top.above = link;
    this.#links.set(key, (this.#top = link));
  }

  delete(key: string): void {
    const link = this.#links.get(key);
    if (link === undefined) return;
    this.#links.delete(key);
    if (link.below !== undefined) link.below.above = link.above;
    if (link.above === undefined) this.#top = link.below;
    else link.above.below = link.below;
  }
}
