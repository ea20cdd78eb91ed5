/** The paused topics as a relay knows them: from its last heartbeat, and from its own changes since. */
export class Pauses {
  readonly #onResume: () => void;
  #topics = new Set<string>();
  #changes = 0;
  #isRelayPaused = false;

  constructor(onResume: () => void) {
    this.#onResume = onResume;
  }

  /** Whether `pause()` was called on this relay, which stops all its topics. */
  get isRelayPaused(): boolean {
    return this.#isRelayPaused;
  }

  get topics(): ReadonlySet<string> {
    return this.#topics;
  }

  /** Whether a topic is paused, by itself or with the whole relay. */
  stops(topic: string): boolean {
    return this.#isRelayPaused || this.#topics.has(topic);
  }

  pauseRelay(): void {
    this.#isRelayPaused = true;
  }

  resumeRelay(): void {
    this.#isRelayPaused = false;
    this.#onResume();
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
