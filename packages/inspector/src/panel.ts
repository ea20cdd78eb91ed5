// The contract between the inspector and whatever it shows. A panel is data and a few functions: any package or service can
// describe one without importing this package.

/** A piece of a panel's rows that is asked for. */
export interface PageRequest {
  /** The `next` of the page before; undefined for the first page. */
  readonly after: string | undefined;
  /** How many rows at most. The page shows no more, even if there are. */
  readonly limit: number;
}

/** A bar of a timeline. Times are in milliseconds since the timeline's beginning. */
export interface TimelineSpan {
  readonly label: string;
  readonly startMs: number;
  /** Undefined while it lasts. */
  readonly endMs?: number | undefined;
  /** The cause, if it failed. */
  readonly error?: string | undefined;
}

/** A row of a panel. */
export interface PanelRow {
  /** Identifies the row to the panel's actions. */
  readonly id: string;
  /** Values by column. Strings, numbers and dates are shown as they are, objects as Node prints them. Long ones are cut. */
  readonly cells: Readonly<Record<string, unknown>>;
  /** Text that is shown when somebody opens the row: a payload, a timeline, a cause. At most 10,000 characters are shown. */
  readonly detail?: string | undefined;
  /** Drawn above the detail; at most 100 spans. */
  readonly timeline?: readonly TimelineSpan[] | undefined;
  /** Whether somebody should look at it. */
  readonly alert?: boolean | undefined;
}

/** Some of a panel's rows. */
export interface PanelPage {
  readonly rows: readonly PanelRow[];
  /** Where the next page begins, in the panel's own words; undefined on the last page. */
  readonly next?: string | undefined;
  /** Figures about the whole, shown above the rows. */
  readonly summary?: Readonly<Record<string, string | number>> | undefined;
}

/** Something that can be done with a row. */
export interface PanelAction {
  /** The right that it takes, such as `outbox.retry`: see the option `rights` of `createInspector`. */
  readonly right: string;
  /** Does it with one row. A rejection is shown beside the row's id, and the other selected rows go on. */
  readonly run: (id: string) => Promise<unknown>;
  /** Gives each row a button of its own, instead of one for the selection. @defaultValue false */
  readonly inRow?: boolean;
  /** The text of its button. @defaultValue its name */
  readonly title?: string;
  /** For what cannot be undone: says what happens to the rows. The page then asks first, with this sentence and their number. */
  readonly warning?: string;
}

/** A table of the page. */
export interface Panel {
  /** Its title; unique on the page. */
  readonly name: string;
  /** The columns, in order. */
  readonly columns: readonly string[];
  /** A sentence above the rows. */
  readonly description?: string;
  /** Says why there are no rows, when there are none and nobody searches. @defaultValue 'Nothing here.' */
  readonly empty?: string;
  /** Columns whose numbers from 0 to 1 are drawn as bars. */
  readonly bars?: readonly string[];
  /** Figures of the summary that are plotted while somebody looks. */
  readonly charts?: readonly string[];
  /**
   * The pause between two reads, in milliseconds, for a panel whose slow reads are waits and not work.
   * @defaultValue a second, or longer so that reading takes at most 3 % of the time
   */
  readonly refreshMs?: number;
  /** Reads some rows. While somebody looks at the panel it is called about once a second, less often if it is slow. */
  readonly read: (request: PageRequest) => PanelPage | Promise<PanelPage>;
  /** Reads rows whose content contains `text`. Without it the panel has no search. */
  readonly find?: (text: string, request: PageRequest) => PanelPage | Promise<PanelPage>;
  /** Actions by their name. */
  readonly actions?: Readonly<Record<string, PanelAction>>;
  /** Begins to record, if the panel has to; returns a function that ends it. Called once, by `createInspector`. */
  readonly start?: () => () => void;
}

/** The page of `request` from a list that can only be read from its beginning: `read(count)` returns the first `count`. */
export async function pageFromStart<T>(
  { after, limit }: PageRequest,
  read: (count: number) => Promise<readonly T[]>,
  maxRows: number,
): Promise<{ readonly items: readonly T[]; readonly next: string | undefined }> {
  const skipped = Math.min(Math.max(0, Math.trunc(Number(after ?? 0)) || 0), maxRows - 1);
  const end = Math.min(skipped + limit, maxRows);
  const found = await read(Math.min(end + 1, maxRows));
  return { items: found.slice(skipped, end), next: found.length > end ? String(end) : undefined };
}
