/** The paused topics as a relay knows them: from its last heartbeat, and from its own changes since. */
export class Pauses {
  /** Whether `pause()` was called on this relay, which stops all its topics. */
  isRelayPaused = false;
  readonly #onResume: () => void;
  #topics = new Set<string>();
  #changes = 0;

  constructor(onResume: () => void) {
    this.#onResume = onResume;
  }

  get topics(): ReadonlySet<string> {
    return this.#topics;
  }

  /** This process has written a change. */
  changed(topic: string, isPaused: boolean): void {
    this.#changes++;
    if (isPaused) this.#topics.add(topic);
    else if (this.#topics.delete(topic)) this.#onResume();
  }

  /** Call it before a heartbeat, and its result with the answer. An answer that may be older than an own change is ignored. */
  beforeHeartbeat(): (paused: readonly string[]) => void {
    const changes = this.#changes;
    return (paused) => {
      if (changes !== this.#changes) return;
      const hasResumed = [...this.#topics].some((topic) => !paused.includes(topic));
      this.#topics = new Set(paused);
      if (hasResumed) this.#onResume();
    };
  }
}
