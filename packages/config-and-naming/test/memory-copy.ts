import type { CopyStore } from '@quorate/config-and-naming';

/** A copy in memory, which outlives the configuration. */
export function memoryCopy(text?: string): CopyStore & { text: string | undefined } {
  return {
    text,
    load() {
      return Promise.resolve(this.text);
    },
    save(next) {
      this.text = next;
      return Promise.resolve();
    },
  };
}
