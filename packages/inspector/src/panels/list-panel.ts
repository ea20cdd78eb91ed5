import { optionNames } from '@quorate/runtime';
import { shown } from '../parts/page-json.js';
import { type FilterValues, pageFromStart, type PageRequest, type Panel, type PanelPage } from '../panel.js';

/** A panel whose rows are few enough to be read at once. */
export interface ListPanelOptions extends Omit<Panel, 'read' | 'find'> {
  /** Reads all rows. `text` is the search, or empty; there is no need to filter by it. */
  readonly list: (text: string, filters: FilterValues) => PanelPage | Promise<PanelPage>;
}

/** Makes a panel from a list: adds pages, and a search in cells and details that ignores case. */
export function listPanel(options: ListPanelOptions): Panel {
  optionNames('listPanel', options, {
    list: true,
    name: true,
    columns: true,
    description: true,
    empty: true,
    searchHint: true,
    firstFilters: true,
    queueFilters: true,
    bars: true,
    badge: true,
    charts: true,
    refreshMs: true,
    item: true,
    follow: true,
    report: true,
    measure: true,
    isUsed: true,
    actions: true,
    start: true,
  });
  const { list, ...panel } = options;
  async function find(text: string, request: PageRequest): Promise<PanelPage> {
    const { rows, ...rest } = await list(text, request.filters ?? {});
    const wanted = text.toLowerCase();
    const found =
      text === ''
        ? rows
        : rows.filter(({ cells, detail }) =>
            [...panel.columns.map((column) => shown(cells[column])), detail]
              .join('\n')
              .toLowerCase()
              .includes(wanted),
          );
    const { items, next } = await pageFromStart(request, () => Promise.resolve(found), Infinity);
    return { ...rest, rows: items, next };
  }
  return { ...panel, find, read: (request) => find('', request) };
}
