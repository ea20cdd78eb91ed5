import {
  listPanel,
  type Panel,
  type PanelRow,
  type SourceOptions,
  type Sources,
  type Tone,
} from '@quorate/inspector';
import type { SyncHealth } from '@quorate/table-sync';
import { describeError, optionNames } from '@quorate/runtime';
import { askAll, byId } from './parts/sources.js';

const TONES: Readonly<Record<string, Tone>> = { streaming: 'good', loading: 'busy', waiting: 'warning' };

/**
 * A panel of copies that follow a database's log: each table as streaming, loading or waiting, when it was last proven equal, and
 * the lag. It takes the `health` of `startSync`, `followPostgres` or `pgChanges`: `copyPanel({ shop: () => sync.health() })`.
 */
export function copyPanel(copies: Sources<SyncHealth>, options: SourceOptions = {}): Panel {
  optionNames('copyPanel', options, { timeoutMs: true, runtime: true });
  return listPanel({
    name: 'Copies',
    columns: [
      'copy',
      'table',
      'state',
      'progress',
      'rows',
      'waiting for',
      'proven equal',
      'lag, ms',
      'trouble',
    ],
    badge: 'state',
    bars: ['progress'],
    charts: ['most lag, ms'],
    refreshMs: 1_000,
    async list() {
      const { answers, failures } = await askAll(copies, 'copy', options);
      const rows = [...failures, ...answers.flatMap(([copy, health]) => rowsOf(copy, health))];
      return {
        rows: rows.sort(byId),
        summary: { 'most lag, ms': Math.max(0, ...answers.map(([, { lagMs = 0 }]) => lagMs)) },
      };
    },
  });
}

/** A row for the copy, and one for each of its tables. */
function rowsOf(
  copy: string,
  { status, lastError, tables = [], leftTables = [], lagMs }: SyncHealth,
): PanelRow[] {
  const trouble = status === 'working' || lastError === undefined ? undefined : describeError(lastError);
  return [
    {
      id: copy,
      cells: { copy, state: status, 'lag, ms': lagMs, trouble },
      detail: trouble,
      alert: status !== 'working',
    },
    ...tables.map(({ table, state, rows, estimatedRows, waitingFor, verifiedAtMs, uncompared }) => {
      const proven = verifiedAtMs === undefined ? undefined : new Date(verifiedAtMs).toISOString();
      const progress = rows === undefined || estimatedRows === undefined ? undefined : rows / estimatedRows;
      return {
        id: `${copy}: ${table}`,
        cells: { copy, table, state, progress, rows, 'waiting for': waitingFor, 'proven equal': proven },
        detail: uncompared && `Not compared: ${uncompared.join(', ')}`,
        tone: TONES[state],
      };
    }),
    ...leftTables.map((table) => ({
      id: `${copy}: ${table}`,
      cells: { copy, table, state: 'left the publication' },
      tone: TONES['waiting'],
    })),
  ];
}
