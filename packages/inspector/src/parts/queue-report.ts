// The table of queues on the first page.
import type { QueueSource, QueueStatus } from '@quorate/runtime';
import type { Finding, Panel, PanelReport } from '../panel.js';

/** A report with the rows of the table. */
export interface QueueReport extends PanelReport {
  readonly queues?: readonly QueueStatus[];
}

/** Marks a panel's finding about work that waits. It shows only in an inspector without the table of queues. */
export const ABOUT_WAITING = { isAboutWaiting: true };

const NEEDS_A_PERSON: readonly QueueStatus['reason'][] = ['stuck', 'no-process', 'dead-letter'];

/** Lets the overview read the queues of some parts as it reads a panel. It has no tab. The panel of sagas names stuck ones itself. */
export function queueReading(sources: readonly QueueSource[], hasSagaPanel: boolean): Panel {
  return {
    name: 'Queues',
    columns: [],
    read: () => Promise.resolve({ rows: [] }),
    async report(): Promise<QueueReport> {
      const rows = new Map<string, QueueStatus>();
      for (const source of sources)
        for (const row of await source.queues()) rows.set(`${row.kind} ${row.name}`, row);
      const weight = ({ status, reason }: QueueStatus): number =>
        Number(status === 'degraded') + Number(reason !== undefined);
      const queues = [...rows.values()].sort((a, b) => weight(b) - weight(a));
      const isProblem = ({ status, reason, kind }: QueueStatus): boolean =>
        status === 'degraded' && !(hasSagaPanel && reason === 'stuck' && kind !== 'schedule');
      return { queues, problems: queues.filter(isProblem).map(problemOf) };
    },
  };
}

function problemOf({ kind, name, reason, detail = '', cure }: QueueStatus): Finding {
  const tone = NEEDS_A_PERSON.includes(reason) ? 'bad' : 'warning';
  return { text: `The ${kind} ${name} has ${detail}`, detail: cure, count: 1, tone };
}
