import {
  type Panel,
  pageFromStart,
  type PageRequest,
  type PanelPage,
  type PanelRow,
  type TimelineSpan,
} from '@quorate/inspector';
import { type Coordinator, describeInstance, type Instance, type ListFilter } from '@quorate/tcc-saga';
import { mapInTurns } from './turns.js';

/** The most that a coordinator lists. */
const MAX_LISTED = 100_000;

/** A search for one of these words lists the instances of that status. */
const STATUSES: Readonly<Record<Instance['status'], true>> = {
  running: true,
  compensating: true,
  stuck: true,
  completed: true,
  compensated: true,
  trying: true,
  confirming: true,
  cancelling: true,
  confirmed: true,
  cancelled: true,
};
const isStatus = (word: string): word is Instance['status'] => Object.hasOwn(STATUSES, word);

/**
 * A panel of the sagas and TCCs that `coordinator` can see, whichever process works on them: those that have not ended, the
 * oldest first, each with its timeline. The search finds any by its status or by a part of its input, results or errors, ended
 * ones as well.
 * `retry` (right `sagas.retry`) tries at once what waits for another attempt; `compensate` (right `sagas.compensate`) asks a saga
 * to compensate.
 */
export function sagaPanel(coordinator: Pick<Coordinator, 'list' | 'retry' | 'cancel'>): Panel {
  const list = async (filter: ListFilter, request: PageRequest): Promise<PanelPage> => {
    const read = (limit: number): Promise<Instance[]> => coordinator.list({ ...filter, limit });
    const { items, next } = await pageFromStart(request, read, MAX_LISTED);
    return { rows: await mapInTurns(items, rowOf), next };
  };
  const by = { by: 'inspector' };
  return {
    name: 'Sagas',
    columns: ['id', 'definition', 'status', 'steps', 'attempts', 'begun', 'error'],
    empty:
      'Every saga has ended. Search for a status, such as completed, or for a part of the input to find ended ones.',
    read: (request) => list({ unfinished: true }, request),
    find: (text, request) => list(isStatus(text) ? { statuses: [text] } : { text }, request),
    actions: {
      retry: { right: 'sagas.retry', run: (id) => coordinator.retry(id, by) },
      compensate: {
        right: 'sagas.compensate',
        warning: 'The steps that were done are compensated, and the saga does not go on.',
        run: (id) => coordinator.cancel(id, by),
      },
    },
  };
}

function rowOf(instance: Instance): PanelRow {
  const { id, definition, status, attempts, createdAt, input } = instance;
  const steps = Object.entries(instance.steps).map(([name, { state }]) => `${name} ${state}`);
  const branches = Object.entries(instance.branches).map(
    ([name, branch]) => `${name} ${branch.second === 'done' ? 'done' : branch.try}`,
  );
  const error = errorOf(instance);
  return {
    id,
    cells: {
      id,
      definition,
      status,
      steps: [...steps, ...branches].join(', '),
      attempts,
      begun: createdAt,
      error,
    },
    detail: `${describeInstance(instance)}\n\ninput ${JSON.stringify(input, readable, 2)}`,
    timeline: timelineOf(instance),
    alert: error !== undefined,
  };
}

/** Shows the values that `JSON.stringify` refuses or empties. */
function readable(_key: string, value: unknown): unknown {
  if (value instanceof Map || value instanceof Set) return [...(value as Iterable<unknown>)];
  return typeof value === 'bigint' ? `${value}n` : value;
}

/** The whole, and each step. The branches of a TCC have no times of their own. */
function timelineOf({ definition, status, createdAt, endedAt, steps, error }: Instance): TimelineSpan[] {
  // The first steps begin at 0, which means with the saga.
  const since = (atMs: number): number => Math.max(0, atMs - createdAt.getTime());
  const span = (
    label: string,
    fromMs: number,
    toMs: number | undefined,
    cause: string | undefined,
  ): TimelineSpan => ({
    label,
    startMs: since(fromMs),
    endMs: toMs === undefined ? undefined : since(toMs),
    error: cause,
  });
  const entries = Object.entries(steps);
  const lastMs = Math.max(
    0,
    ...entries.map(([, step]) => step.compensatedMs ?? step.endedMs ?? step.begunMs),
  );
  // Nothing goes on in a stuck saga until somebody acts.
  const endMs = status === 'stuck' ? lastMs : endedAt?.getTime();
  return [
    span(status === 'stuck' ? `${definition}, stuck` : definition, 0, endMs, error),
    ...entries.map(([name, step]) => span(name, step.begunMs, step.endedMs ?? endMs, step.error)),
    ...entries.toReversed().flatMap(([name, { compensatedMs: atMs, compensationError }]) => {
      if (atMs !== undefined) return [span(`${name} compensated`, atMs, atMs, undefined)];
      return compensationError === undefined
        ? []
        : [span(`compensation of ${name}`, lastMs, endMs, compensationError)];
    }),
  ];
}

/** The cause of the present trouble. What cannot be undone or finished counts more than the refusal that led there. */
function errorOf({ error, steps, branches }: Instance): string | undefined {
  const [all, parts] = [Object.entries(steps), Object.values(branches)];
  const first = [...all.map(([, step]) => step.error), ...parts.map(({ tryError }) => tryError)];
  const second = [
    ...all.map(([name, { compensationError, compensatedMs }]) =>
      compensationError === undefined || compensatedMs !== undefined
        ? undefined
        : `compensation of ${name}: ${compensationError}`,
    ),
    ...parts.map(({ secondError }) => secondError),
  ];
  return error ?? [...first, ...second].findLast((one) => one !== undefined);
}
