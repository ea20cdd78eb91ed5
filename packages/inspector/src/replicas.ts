import { inspect } from 'node:util';
import { listPanel, type Panel, type PanelRow, type SourceOptions, type Sources } from '@quorate/inspector';
import type { PrimaryStatus } from '@quorate/replication-adapters';
import { optionNames } from '@quorate/runtime';
import { askAll, byId } from './parts/sources.js';

/**
 * A panel of a group with one primary: roles, positions, and how far each replica is behind. Only the primary knows the lag; if it
 * is among `nodes`, all its replicas are listed. `replicaPanel({ a: () => node.status() })`.
 */
export function replicaPanel(nodes: Sources<PrimaryStatus>, options: SourceOptions = {}): Panel {
  optionNames('replicaPanel', options, { timeoutMs: true, runtime: true });
  return listPanel({
    name: 'Replicas',
    columns: ['node', 'role', 'epoch', 'seq', 'commit', 'lag, entries', 'lag, ms', 'trouble'],
    badge: 'role',
    charts: ['most lag, ms'],
    refreshMs: 1_000,
    async list() {
      const { answers, failures } = await askAll(nodes, 'node', options);
      const rows = new Map<string, PanelRow>(failures.map((row) => [row.id, row]));
      for (const [id, status] of answers) {
        const trouble = status.degraded
          ? 'writes continue without copies'
          : status.primary === undefined
            ? 'knows no primary'
            : '';
        rows.set(id, {
          id,
          cells: { ...status, node: id, trouble },
          detail: inspect(status),
          alert: trouble !== '',
        });
      }
      const [primary] = answers
        .map(([, status]) => status)
        .filter(({ role }) => role === 'primary')
        .sort((a, b) => b.epoch - a.epoch);
      const lags = Object.entries(primary?.lag ?? {});
      for (const [id, { entries, ms }] of lags) {
        const row = rows.get(id) ?? { id, cells: { node: id, role: 'replica' } };
        rows.set(id, { ...row, cells: { ...row.cells, 'lag, entries': entries, 'lag, ms': Math.round(ms) } });
      }
      const mostMs = Math.round(Math.max(0, ...lags.map(([, { ms }]) => ms)));
      return {
        rows: [...rows.values()].sort(byId),
        summary: { 'most lag, ms': primary === undefined ? 'unknown' : mostMs },
      };
    },
  });
}
