import { inspect } from 'node:util';
import { listPanel, type Panel, type PanelRow, type SourceOptions, type Sources } from '@quorate/inspector';
import type { CoreStatus, NodeStatus } from '@quorate/replicated-log';
import { describeError, optionNames } from '@quorate/runtime';
import { askAll, byId } from './parts/sources.js';

/**
 * A panel of the members of a replicated log, each as it sees itself: role, term, leader, positions and troubles. The chart of the
 * term shows elections, and `eventFeed` lists each of them. `membersPanel({ a: () => node.status() })`.
 */
export function membersPanel(members: Sources<CoreStatus & NodeStatus>, options: SourceOptions = {}): Panel {
  optionNames('membersPanel', options, { timeoutMs: true, runtime: true });
  return listPanel({
    name: 'Members',
    columns: ['member', 'role', 'term', 'leader', 'last', 'commit', 'applied', 'behind', 'trouble'],
    badge: 'role',
    charts: ['term', 'commit'],
    refreshMs: 500,
    async list() {
      const { answers, failures } = await askAll(members, 'member', options);
      const statuses = answers.map(([, status]) => status);
      const term = Math.max(0, ...statuses.map((one) => one.term));
      const commit = Math.max(0, ...statuses.map((one) => one.commit));
      const leader = statuses.find((one) => one.term === term && one.leader !== undefined)?.leader ?? 'none';
      const rows = answers.map(([id, status]): PanelRow => ({
        id,
        cells: {
          ...status,
          member: id,
          role: status.membership.learners.includes(status.id) ? 'learner' : status.role,
          behind: commit - status.applied,
          trouble: status.troubles.map(({ error }) => describeError(error)).join('; '),
        },
        detail: inspect(status, { depth: 4 }),
        ...(status.leader === status.id && status.troubles.length === 0 && { tone: 'good' }),
        alert: status.leader === undefined || status.troubles.length > 0,
      }));
      return {
        rows: [...rows, ...failures].sort(byId),
        summary: rows.length === 0 ? {} : { leader, term, commit },
      };
    },
  });
}
