import { inspect } from 'node:util';
import {
  describeError,
  integerOption,
  optionNames,
  type Runtime,
  subscribeToAllEvents,
  systemRuntime,
} from '@quorate/runtime';
import { isError, redacted } from '@quorate/runtime/internal';
import type { Panel, PanelPage, PageRequest, PanelRow } from '../panel.js';

/** Options of {@link eventFeed}. */
export interface EventFeedOptions {
  /** How many events of each channel are kept, so that frequent ones do not push out rare ones. @defaultValue 100 */
  readonly perChannel?: number;
  /** @defaultValue systemRuntime */
  readonly runtime?: Runtime;
}

interface FeedEvent {
  readonly seq: number;
  readonly atMs: number;
  readonly channel: string;
  readonly message: unknown;
  /** Written when somebody first looks, so that recording costs next to nothing. */
  row?: PanelRow;
}

/**
 * A panel of the latest events of all Quorate packages in this process, the newest first: locks acquired and lost, members that
 * lead, requests, messages and sagas that failed. It hears every channel `quorate:*` of `node:diagnostics_channel`.
 */
export function eventFeed(options: EventFeedOptions = {}): Panel {
  optionNames('eventFeed', options, { perChannel: true, runtime: true });
  const perChannel = integerOption('perChannel', options.perChannel ?? 100, { min: 1, max: 10_000 });
  const { runtime = systemRuntime } = options;
  const channels = new Map<string, { count: number; readonly events: FeedEvent[] }>();
  let seq = 0;

  const record = (channel: string, message: unknown): void => {
    const kept = channels.getOrInsertComputed(channel, () => ({ count: 0, events: [] }));
    // A ring: the newest takes the place of the oldest.
    kept.events[kept.count++ % perChannel] = { seq: ++seq, atMs: runtime.now(), channel, message };
  };
  const page = ({ after, limit }: PageRequest, fits: (row: PanelRow) => boolean): PanelPage => {
    const before = after === undefined ? Infinity : Number(after);
    const events = [...channels.values()]
      .flatMap((one) => one.events)
      .filter((event) => event.seq < before)
      .sort((a, b) => b.seq - a.seq);
    const rows: PanelRow[] = [];
    for (const event of events) {
      const row = (event.row ??= rowOf(event));
      if (!fits(row)) continue;
      if (rows.length === limit) return { rows, next: rows.at(-1)?.id };
      rows.push(row);
    }
    return { rows };
  };
  return {
    name: 'Events',
    columns: ['time', 'package', 'event', 'what'],
    empty: 'No package has sent an event in this process since the inspector began.',
    // Past events say nothing of the present health.
    report: () => undefined,
    item(id) {
      const event = [...channels.values()].flatMap((one) => one.events).find((one) => String(one.seq) === id);
      return (
        event && { title: event.channel, facts: { time: new Date(event.atMs) }, text: rowOf(event).detail }
      );
    },
    read: (request) => page(request, () => true),
    find: (text, request) => {
      const wanted = text.toLowerCase();
      return page(request, ({ detail = '' }) => detail.toLowerCase().includes(wanted));
    },
    start: () => subscribeToAllEvents(record),
  };
}

const TROUBLE = /lost|fail|stuck|refused|dropped|trouble|down|error/;

function rowOf({ seq, atMs, channel, message: whole }: FeedEvent): PanelRow {
  const message = redacted(whole);
  const [, from = '', event = ''] = channel.split(':');
  const fields = typeof message === 'object' && message !== null ? Object.entries(message) : [['', message]];
  const what = fields
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => `${String(name)} ${briefly(value)}`);
  return {
    id: String(seq),
    cells: { time: new Date(atMs), package: from, event, what: what.join(', ') },
    detail: `${channel}\n${inspect(message, { ...BOUNDS, depth: 5 })}`,
    alert: TROUBLE.test(event),
  };
}

/** Events are other packages' objects: whatever they hold is written within bounds, and no code of theirs runs. */
const BOUNDS = { customInspect: false, maxArrayLength: 20, maxStringLength: 1000 } as const;

function briefly(value: unknown): string {
  if (typeof value === 'string') return value;
  if (isError(value)) return describeError(value);
  // Durations come from a clock with more digits than anybody reads.
  if (typeof value === 'number') return String(Math.round(value * 1_000) / 1_000);
  return inspect(value, { ...BOUNDS, depth: 1, breakLength: Infinity });
}
