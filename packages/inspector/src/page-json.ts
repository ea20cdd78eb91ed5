import { inspect } from 'node:util';
import type { Panel, PanelPage } from './panel.js';
import { mapInTurns } from './turns.js';

const MAX_CELL = 300;
const MAX_DETAIL = 10_000;
/** The characters of all details of a page, after which the others are cut short. */
const MAX_DETAILS = 10_000_000;
const MAX_SPANS = 100;
/** Writes any value within bounds; no code of its own runs. */
const BOUNDS = { customInspect: false, depth: 3, maxArrayLength: 20, breakLength: Infinity } as const;

/** Writes rows for the browser: only the panel's columns, everything as text or number, and within bounds. */
export async function writePage(
  { columns }: Panel,
  { rows, next, summary }: PanelPage,
  maxRows: number,
): Promise<string> {
  let room = MAX_DETAILS;
  const written = await mapInTurns(
    rows.slice(0, maxRows),
    ({ id, cells, detail = '', alert = false, timeline }) => {
      const text = cut(detail, room > 0 ? MAX_DETAIL : MAX_CELL);
      room -= text.length;
      return JSON.stringify({
        id,
        cells: columns.map((column) => shown(cells[column])),
        detail: text,
        alert,
        timeline: timeline?.slice(0, MAX_SPANS).map(({ label, startMs, endMs, error }) => ({
          label: shown(label),
          startMs,
          endMs,
          error: shown(error),
        })),
      });
    },
  );
  const figures = Object.entries(summary ?? {}).map(([name, value]) => [name, shown(value)] as const);
  return `{"rows":[${written.join()}],${JSON.stringify({ next, summary: Object.fromEntries(figures) }).slice(1)}`;
}

/** A value as a cell shows it. */
export function shown(value: unknown): string | number {
  if (typeof value === 'number') return value;
  if (value === undefined || value === null) return '';
  if (value instanceof Date) return Number.isNaN(value.getTime()) ? '' : value.toISOString();
  return cut(typeof value === 'string' ? value : inspect(value, BOUNDS), MAX_CELL);
}

function cut(text: string, max: number): string {
  return text.length <= max ? text : `${text.slice(0, max)}… (${String(text.length)} characters)`;
}
