/**
 * The paged format of a saga, in which the cost of a write does not depend on the steps before it.
 *
 * The row holds only the step records that changed lately. Once those exceed a kilobyte, the same write appends them as a page,
 * and they are not sent again unless they change. A short saga has no page. Reading applies the pages in order, then the row.
 */
import { describeValue } from '@quorate/runtime/internal';
import { isSagaOver, type SagaRecord, type StepRecord } from '../core/saga.js';
import { TccSagaError } from '../errors.js';
import type { Omission } from './omissions.js';
import { type InstanceRecord, isPaged, type Store, type StoredInstance, type StoreRow } from './store.js';

type Entries = readonly (readonly [name: string, step: StepRecord])[];

/** A record as the row holds it. It has no `steps`, so that no reader can take a part of them for all. */
interface PagedRecord extends Omit<SagaRecord, 'steps'> {
  readonly pages: number;
  readonly recent: Entries;
}

const PAGE_CHARACTERS = 1_024;

/** The record of a saga that begins in the paged format. */
export function pagedRecord({ steps, ...rest }: SagaRecord): InstanceRecord {
  const record: PagedRecord = Object.assign(rest, { pages: 0, recent: Object.entries(steps) });
  return record;
}

/** The number of pages with the steps of this record that are not in its row. */
export function pageCount(record: InstanceRecord): number {
  return isPaged(record) ? (record as PagedRecord).pages : 0;
}

/** The record with all of its steps, given its pages. One in another format stays as it is. */
export function joinPages(record: InstanceRecord, texts: readonly string[] = []): InstanceRecord {
  if (!isPaged(record)) return record;
  const { recent, pages, ...rest } = record as PagedRecord;
  const entries = [...texts.slice(0, pages).flatMap((text) => JSON.parse(text) as Entries), ...recent];
  const whole: SagaRecord = Object.assign(rest, { steps: Object.fromEntries(entries) });
  return whole;
}

type PageReader = (id: string, count: number) => Promise<readonly string[]>;

/** The instance with all of its steps. It needs a query only if it has pages. `read` is the way to get those. */
export async function withSteps<Found extends { readonly id: string; readonly record: InstanceRecord }>(
  store: Pick<Store, 'pages'>,
  found: Found,
  read: PageReader = (id, count) => store.pages(id, count),
): Promise<Found> {
  const { id, record } = found;
  const pages = pageCount(record);
  if (pages === 0) return { ...found, record: joinPages(record) };
  const texts = await read(id, pages);
  if (texts.length < pages)
    throw new TccSagaError(
      'STEPS_MISSING',
      `saga ${describeValue(id)} has ${String(texts.length)} of its ${String(pages)} rows in saga_instance_page; unless it was pruned just now, restore that table together with saga_instance`,
    );
  return { ...found, record: joinPages(record, texts) };
}

/** `withSteps` for a list. A list without values skips the pages of a completed task, which repeat its result. */
export async function withListedSteps(
  store: Pick<Store, 'pages'>,
  found: StoredInstance,
  omit: Omission | undefined,
): Promise<StoredInstance> {
  const { record } = found;
  const skips = omit === 'values' && record.task === true && record.status === 'completed';
  return skips ? { ...found, record: joinPages(record) } : withSteps(store, found);
}

/** Packs the writes of one run. */
export class Pager {
  #pages: number;
  readonly #maxCharacters: number;
  readonly #recent: Map<string, StepRecord>;
  /** The last record of each step. Records are immutable, so another object is a change. */
  readonly #known: Map<string, StepRecord>;

  /** `stored` is the record as it was claimed, and `whole` the same with its pages. */
  constructor(stored: InstanceRecord, whole: SagaRecord, maxCharacters: number = Number.POSITIVE_INFINITY) {
    this.#maxCharacters = maxCharacters;
    const { pages, recent } = stored as PagedRecord;
    this.#pages = pages;
    this.#recent = new Map(recent);
    this.#known = new Map(Object.entries(whole.steps));
  }

  /** `steps` needs to hold only those that changed. The result holds all that no confirmed write has paged. */
  pack({ steps, ...rest }: SagaRecord): Pick<StoreRow, 'record' | 'page' | 'morePages'> {
    // An end leaves no trace here: if it is rolled back, the saga may go another way.
    const isEnd = isSagaOver(rest.status);
    const unpaged = isEnd ? new Map(this.#recent) : this.#recent;
    for (const [name, step] of Object.entries(steps)) {
      if (this.#known.get(name) === step) continue;
      if (!isEnd) this.#known.set(name, step);
      unpaged.set(name, step);
    }
    const recent = [...unpaged];
    const [text = '', ...morePages] = pageTexts(recent, this.#maxCharacters);
    const isFull = text.length > PAGE_CHARACTERS || morePages.length > 0;
    const record: PagedRecord = Object.assign(
      rest,
      isFull ? { pages: this.#pages + 1 + morePages.length, recent: [] } : { pages: this.#pages, recent },
    );
    return { record, page: isFull ? { at: this.#pages, text } : undefined, morePages };
  }

  /** The row that was packed last is durable. */
  stored({ page, record }: StoreRow): void {
    if (page === undefined) return;
    this.#pages = (record as PagedRecord).pages;
    this.#recent.clear();
  }
}

/** The entries as JSON, in as many arrays as it takes to keep each within the limit. */
function pageTexts(entries: Entries, maxCharacters: number): string[] {
  const pages: string[] = [];
  let page = '';
  for (const entry of entries) {
    const text = JSON.stringify(entry);
    if (page !== '' && page.length + text.length + '[,]'.length > maxCharacters) {
      pages.push(`[${page}]`);
      page = '';
    }
    page += page === '' ? text : `,${text}`;
  }
  return [...pages, `[${page}]`];
}
