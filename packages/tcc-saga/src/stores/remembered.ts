/**
 * The pages and the messages that a coordinator has read lately. Both are only appended to, so it reads just the new ones, and a saga
 * that wakes often does not cost its whole history each time. It reads the last known text again, whose times differ if the database
 * has another history by now.
 */
import type { AnyStore } from './store.js';

/** The most characters of pages that one store remembers, and the same of messages. */
const REMEMBERED_CHARACTERS = 8_000_000;

type ReadTexts = (id: string, to: number, from: number) => Promise<readonly string[]>;

interface Known {
  /** The position of the first text. */
  readonly from: number;
  readonly texts: readonly string[];
  readonly characters: number;
  /** The reading of the saga's row for which they were last checked. */
  readonly checkedFor?: WeakRef<object> | undefined;
}

/** The texts of one kind, by the id of their saga. */
export class RememberedTexts {
  readonly #fetch: ReadTexts;
  /** The oldest first. */
  readonly #known = new Map<string, Known>();
  /** For each reading of a row: the last call that asked for its texts. */
  readonly #calls = new WeakMap<object, Promise<unknown>>();
  #characters = 0;

  constructor(fetch: ReadTexts) {
    this.#fetch = fetch;
  }

  /** The texts of a saga from `from` up to but not including `to`. Calls for the same `row` take turns, and so share their queries. */
  read(row: { readonly id: string }, to: number, from = 0): Promise<readonly string[]> {
    if (from >= to) return Promise.resolve([]);
    const read = (): Promise<readonly string[]> => this.#read(row, to, from);
    const texts = this.#calls.get(row)?.then(read, read) ?? read();
    this.#calls.set(row, texts);
    return texts;
  }

  /** Remembers texts that this process has written or read. */
  remember(id: string, texts: readonly string[], from = 0, row?: object): void {
    const characters = texts.reduce((sum, text) => sum + text.length, 0);
    this.#forget(id);
    if (texts.length === 0) return;
    this.#known.set(id, { from, texts, characters, checkedFor: row && new WeakRef(row) });
    this.#characters += characters;
    for (const oldest of this.#known.keys()) {
      if (this.#characters <= REMEMBERED_CHARACTERS) break;
      this.#forget(oldest);
    }
  }

  async #read(row: { readonly id: string }, to: number, from: number): Promise<readonly string[]> {
    const known = this.#known.get(row.id);
    const end = known === undefined || known.from > from ? 0 : Math.min(to, known.from + known.texts.length);
    if (known !== undefined && end > 0 && end >= from) {
      const old = known.texts.slice(0, end - known.from);
      if (end === to && known.checkedFor?.deref() === row) return old.slice(from - known.from);
      const [last, ...news] = await this.#fetch(row.id, to, end - 1);
      if (last === old.at(-1)) {
        const texts = [...old, ...news];
        this.remember(row.id, texts, known.from, row);
        return texts.slice(from - known.from);
      }
    }
    const texts = await this.#fetch(row.id, to, from);
    this.remember(row.id, texts, from, row);
    return texts;
  }

  #forget(id: string): void {
    this.#characters -= this.#known.get(id)?.characters ?? 0;
    this.#known.delete(id);
  }
}

const memories = new WeakMap<AnyStore, { readonly pages: RememberedTexts; readonly mail: RememberedTexts }>();

/** The memory of a store. */
export function remembered(store: AnyStore): {
  readonly pages: RememberedTexts;
  readonly mail: RememberedTexts;
} {
  return memories.getOrInsertComputed(store, () => ({
    pages: new RememberedTexts((id, to, from) => store.pages(id, to, from)),
    mail: new RememberedTexts((id, to, from) => store.messages({ id, from, to })),
  }));
}
