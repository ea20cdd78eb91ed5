// One task as a row and as a page.
import { redacted } from '@quorate/runtime/internal';
import type { Instance, ListedTask } from '@quorate/tcc-saga';
import type { PanelItem, PanelRow } from '../panel.js';
import { traceIdOf } from '../parts/trace-id.js';
import { type BriefTask, stateOf, STATES, type TaskQueue, type TaskState } from './task-queues.js';

type Task = Omit<BriefTask, 'position'>;

const ADVICE: Readonly<Partial<Record<TaskState, string>>> = {
  scheduled: 'It is not due yet.',
  ready: 'It starts as soon as a worker has a free slot.',
  blocked: 'It waits for a limit of its queue: the option concurrency, rateLimit or limit.',
  paused: 'It waits until its queue is resumed.',
  retrying: 'It is tried again by itself. A retry ends the wait, and gives it all of its attempts again.',
  stuck: 'Nothing more happens until somebody acts. Fix the cause and retry it, or cancel it.',
  failed: 'It gets no further attempt. Fix the cause, and retry it under its id.',
};

/** A task as a row. Only the list of one state has room for all columns. */
export function taskRow(task: Task, queue: TaskQueue, list: 'state' | 'queue' | 'search'): PanelRow {
  const { id, attempts, progress, error, createdAt, endedAt } = task;
  const state = stateOf(task, queue);
  const { tone } = STATES[state];
  return {
    id,
    cells: {
      ...{ id, state, attempts, error },
      queue: list === 'search' ? queue.name : undefined,
      created: createdAt,
      'next attempt': nextAttemptOf(task),
      ...(list === 'state' && {
        labels: labelsOf(redacted(task.labels)).join(', '),
        progress,
        ended: endedAt,
      }),
    },
    links: { id: { item: id }, queue: { filters: { queue: queue.name } } },
    alert: tone === 'bad' || tone === 'warning',
    tone,
    actions: actionsOf(task),
  };
}

/** A task as a page. Its `instance` has the details of the attempts. */
export function taskItem(
  task: Omit<ListedTask, 'position'>,
  queue: TaskQueue,
  instance: Instance,
): PanelItem {
  const { id, labels, input, progress, result } = task;
  const { version, owner, parent, erased, headers, steps, messages } = instance;
  const state = stateOf(task, queue);
  const shownLabels = labelsOf(redacted(labels));
  const { order, by } = messages.findLast((one) => one.order !== undefined) ?? {};
  // The child of a saga is neither retried nor deleted alone.
  const fits = (name: string): boolean =>
    name === 'cancel' || (parent === undefined && (name !== 'retry' || erased === undefined));
  return {
    status: state,
    tone: STATES[state].tone,
    cause: task.error,
    advice: erased ? 'Its input, result and errors were erased.' : ADVICE[state],
    traceId: traceIdOf(headers),
    list: { title: queue.name, filters: { queue: queue.name, state } },
    facts: {
      queue: `${queue.name}, version ${version}`,
      attempts: task.attempts,
      created: task.createdAt,
      started: task.startedAt,
      'next attempt': nextAttemptOf(task),
      ended: task.endedAt,
      labels: shownLabels.join(', '),
      worker: owner,
      'child of': parent,
      'last action': order && (by === undefined ? order.type : `${order.type} by ${by}`),
    },
    attempts: Object.values(steps).flatMap(({ failures = [] }) =>
      failures.map(({ attempt, atMs, error, stack }) => ({
        label: `Attempt ${attempt}`,
        at: new Date(atMs),
        error,
        stack,
      })),
    ),
    data: { Input: input, Progress: progress, Result: result },
    actions: actionsOf(task)
      .filter(fits)
      .map((name) => (name === 'cancel' ? { name, title: 'cancel task' } : { name })),
    keys: [
      id,
      ...labelsOf(labels).filter((one) => shownLabels.includes(one)),
      ...(parent === undefined ? [] : [parent]),
    ],
  };
}

function labelsOf(labels: Task['labels']): string[] {
  return Object.entries(labels).map(([name, value]) => `${name}=${value}`);
}

function nextAttemptOf({ waitsFor, nextAttemptAt }: Task): Date | undefined {
  return waitsFor === 'time' || waitsFor === 'retry' ? nextAttemptAt : undefined;
}

function actionsOf({ status, waitsFor, endedAt }: Task): string[] {
  return [
    ...(status === 'failed' || status === 'stuck' || waitsFor === 'retry' ? ['retry'] : []),
    ...(endedAt === undefined ? ['cancel'] : []),
    ...(status === 'running' ? [] : [endedAt === undefined ? 'remove' : 'delete']),
  ];
}
