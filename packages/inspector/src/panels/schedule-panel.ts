import type { PageRequest, Panel, PanelPage, PanelRow, TimelineSpan } from '@quorate/inspector';
import type { ScheduleAdmin, ScheduleStatus, TickRecord, Topics } from '@quorate/outbox';
import { isIdentifier } from '@quorate/runtime/internal';

/** The most schedules that one call of `list` returns. */
const MAX_LISTED = 1_000;

/**
 * A panel of the schedules that are set at run time. Its search finds the beginning of an id. Its actions take the rights
 * `schedules.pause` and `schedules.remove`.
 */
export function schedulePanel(schedules: Omit<ScheduleAdmin<Topics, never>, 'set'>): Panel {
  async function find(prefix: string, { after, limit }: PageRequest): Promise<PanelPage> {
    if (prefix !== '' && !isIdentifier(prefix)) return { rows: [] };
    // One more is read, to learn whether there is a next page.
    const found: ScheduleStatus[] = [];
    while (found.length <= limit) {
      const wanted = Math.min(limit + 1 - found.length, MAX_LISTED);
      const listed = await schedules.list({ prefix, after: found.at(-1)?.id ?? after, limit: wanted });
      found.push(...listed);
      if (listed.length < wanted) break;
    }
    return {
      rows: found.slice(0, limit).map(rowOf),
      next: found.length > limit ? found[limit - 1]?.id : undefined,
    };
  }
  return {
    name: 'Schedules',
    columns: ['id', 'schedule', 'starts', 'state', 'next tick', 'problem'],
    description: 'The search finds the beginning of an id.',
    badge: 'state',
    empty: 'No schedule is set.',
    read: (request) => find('', request),
    find,
    report: async () => ({
      problems: (await schedules.problems()).slice(0, 10).map(({ id, problem }) => ({
        text: `The schedule ${id} ${problem ?? ''}`,
        count: 1,
        tone: 'bad',
        id,
      })),
    }),
    async item(id) {
      const schedule = await schedules.get(id);
      if (schedule === undefined) return undefined;
      const { event, input, missed, problem, recent } = schedule;
      const { cells, tone, actions = [] } = rowOf(schedule);
      return {
        status: String(cells['state']),
        tone,
        cause: problem === null ? undefined : `The schedule ${problem}`,
        facts: {
          schedule: cells['schedule'],
          starts: cells['starts'],
          'next tick': cells['next tick'],
          missed,
        },
        data: event === undefined ? { input } : { event },
        timeline: recent.map(spanOf),
        actions: actions.map((name) => ({ name })),
      };
    },
    actions: {
      pause: { right: 'schedules.pause', title: 'Pause', inRow: true, run: (id) => schedules.pause(id) },
      resume: { right: 'schedules.pause', title: 'Resume', inRow: true, run: (id) => schedules.resume(id) },
      remove: {
        right: 'schedules.remove',
        title: 'Remove',
        warning: 'The schedules are deleted, and start no further tick.',
        run: (id) => schedules.remove(id),
      },
    },
  };
}

function rowOf({
  id,
  cron,
  timeZone = 'UTC',
  everyMs,
  event,
  saga,
  paused,
  nextTickAt,
  problem,
}: ScheduleStatus): PanelRow {
  return {
    id,
    cells: {
      id,
      schedule: cron === undefined ? everyMs && `every ${everyMs} ms` : `${cron} in ${timeZone}`,
      starts: event === undefined ? saga && `saga ${saga}` : `event ${event.topic}`,
      state: paused ? 'paused' : 'active',
      'next tick': nextTickAt === null ? undefined : new Date(nextTickAt).toISOString(),
      problem: problem ?? undefined,
    },
    alert: problem !== null,
    tone: problem !== null ? 'bad' : paused ? 'warning' : 'neutral',
    actions: [paused ? 'resume' : 'pause', 'remove'],
  };
}

function spanOf({ outcome, tickAt, ticks }: TickRecord): TimelineSpan {
  const hasStarted = outcome === 'started';
  return {
    label: new Date(tickAt).toISOString(),
    startMs: 0,
    endMs: 0,
    untimed: true,
    note: hasStarted ? outcome : `${ticks} skipped: ${outcome}`,
    tone: hasStarted ? 'good' : 'neutral',
  };
}
