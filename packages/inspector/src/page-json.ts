// Turns whatever panels return into JSON for the browser: text and numbers, within bounds.
import { inspect } from 'node:util';
import type { Panel, PanelItem, PanelPage, TimelineSpan } from './panel.js';
import { mapInTurns } from './turns.js';
import type { Cell, ItemView, Json, PageView, RowView } from './wire.js';

const MAX_CELL = 300;
const MAX_DETAIL = 10_000;
/** The characters of all details of a page, after which the others are cut short. */
const MAX_DETAILS = 10_000_000;
const MAX_SPANS = { row: 100, item: 1_000 };
/** The bounds of one value that is shown as JSON. */
const MAX_JSON = { characters: 200_000, values: 5_000, depth: 32 };
/** Writes any value within bounds; no code of its own runs. */
const BOUNDS = { customInspect: false, depth: 3, maxArrayLength: 20, breakLength: Infinity } as const;

/** Writes a {@link PageView}: only the panel's columns, and in several turns of the event loop. */
export async function writePage(
  { columns }: Panel,
  { rows, next, summary, filters, empty, note }: PanelPage,
  maxRows: number,
): Promise<string> {
  let room = MAX_DETAILS;
  const written = await mapInTurns(
    rows.slice(0, maxRows),
    ({ id, cells, detail = '', alert = false, tone, actions, timeline }) => {
      const text = cut(detail, room > 0 ? MAX_DETAIL : MAX_CELL);
      room -= text.length;
      const times = columns.flatMap((column, index) => (cells[column] instanceof Date ? [index] : []));
      return JSON.stringify({
        id,
        cells: columns.map((column) => shown(cells[column])),
        times: times.length > 0 ? times : undefined,
        detail: text,
        alert,
        tone,
        actions,
        timeline: timeline?.slice(0, MAX_SPANS.row).map(spanOf),
      } satisfies RowView);
    },
  );
  const rest: Omit<PageView, 'rows'> = { next, summary: figuresOf(summary), filters, empty, note };
  return `{"rows":[${written.join()}],${JSON.stringify(rest).slice(1)}`;
}

/** An item for the browser. */
export function itemView(id: string, item: PanelItem): ItemView {
  const { facts = {}, timeline = [], data = {}, actions = [], keys = [] } = item;
  return {
    title: cut(item.title ?? id, MAX_CELL),
    status: cut(item.status ?? '', MAX_CELL),
    tone: item.tone ?? 'neutral',
    cause: cut(item.cause ?? '', MAX_DETAIL),
    advice: cut(item.advice ?? '', MAX_DETAIL),
    facts: Object.entries(facts)
      .map(([name, value]) => ({ name, value: shown(value), isTime: value instanceof Date }))
      .filter(({ value }) => value !== ''),
    timeline: timeline.slice(0, MAX_SPANS.item).map(spanOf),
    data: Object.entries(data).flatMap(([name, value]) =>
      value === undefined ? [] : [[name, jsonOf(value)] as const],
    ),
    text: cut(item.text ?? '', MAX_DETAIL),
    actions,
    keys: [...new Set(keys)],
  };
}

/** Figures as cells. */
export function figuresOf(figures: Readonly<Record<string, unknown>> = {}): Record<string, Cell> {
  return Object.fromEntries(Object.entries(figures).map(([name, value]) => [name, shown(value)]));
}

/** A value as a cell shows it. */
export function shown(value: unknown): Cell {
  if (typeof value === 'number') return value;
  if (value === undefined || value === null) return '';
  if (value instanceof Date) return Number.isNaN(value.getTime()) ? '' : value.toISOString();
  return cut(typeof value === 'string' ? value : inspect(value, BOUNDS), MAX_CELL);
}

function spanOf({ label, startMs, endMs, error, note, tone, untimed }: TimelineSpan): TimelineSpan {
  const words = {
    label: String(shown(label)),
    error: String(shown(error)),
    note: note && String(shown(note)),
  };
  return { ...words, startMs, endMs, tone, untimed };
}

/** Any value as JSON. Maps and sets become lists; other values that JSON lacks become text. */
function jsonOf(whole: unknown): Json {
  let { characters, values } = MAX_JSON;
  const visit = (value: unknown, depth: number): Json => {
    values--;
    if (value === null || typeof value === 'boolean') return value;
    if (typeof value === 'number' && Number.isFinite(value)) return value;
    if (value instanceof Date) return shown(value);
    if (typeof value !== 'object' || ArrayBuffer.isView(value) || depth === MAX_JSON.depth) {
      const text = cut(
        typeof value === 'string' ? value : inspect(value, BOUNDS),
        Math.max(MAX_CELL, characters),
      );
      characters -= text.length;
      return text;
    }
    const isList = Array.isArray(value) || value instanceof Map || value instanceof Set;
    const members = Object.entries(isList ? [...(value as Iterable<unknown>)] : value);
    const kept: [string, Json][] = [];
    for (const [name, member] of members) {
      if (values <= 0) {
        kept.push(['…', `${members.length - kept.length} more are not shown`]);
        break;
      }
      kept.push([cut(name, MAX_CELL), visit(member, depth + 1)]);
    }
    return isList ? kept.map(([, member]) => member) : Object.fromEntries(kept);
  };
  return visit(whole, 0);
}

function cut(text: string, max: number): string {
  return text.length <= max ? text : `${text.slice(0, max)}… (${String(text.length)} characters)`;
}
