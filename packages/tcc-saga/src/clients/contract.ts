/** The clients of sagas and tasks as their users see them. */
import type { Dialect, SqlTransaction } from '@quorate/sql';
import type {
  BeginOptions,
  BeginResult,
  ListFilter,
  MessageOptions,
  WaitOptions,
} from '../coordinator/contract.js';
import type { AnyDefinition, OutcomeOf, SignalsOf } from '../definition/definition.js';
import type { ReplyOf, RequestPayloadOf } from '../function/contract.js';
import type { Instance } from '../operations/instance.js';
import type { TaskStatus } from '../operations/task-status.js';

/** A saga at one moment. For a loop, it is that of the latest run. */
export interface SagaSnapshot<State = unknown, Result = unknown> {
  /** The id that was asked for. */
  readonly id: string;
  /** See {@link Instance.status}. */
  readonly status: Instance['status'];
  /** Why it compensates, or was compensated. */
  readonly reason: Instance['reason'];
  /** The last value of `s.setState` that is stored. A compensation leaves it as it is. */
  readonly state: State | undefined;
  /** The last value of {@link setProgress} of each step in flight, by the step's name. */
  readonly progress: Readonly<Record<string, unknown>>;
  /** The value that the function of a completed saga returned. */
  readonly result: Result | undefined;
  /** The error that left its function, or that keeps it stuck. */
  readonly error: string | undefined;
  /** Whether it will never change again. */
  readonly ended: boolean;
  /** Stands for this content, like an ETag: see {@link WatchOptions.after}. */
  readonly cursor: string;
}

/** The snapshots of a definition's sagas. */
export type SnapshotOf<Definition> = SagaSnapshot<
  'stateType' extends keyof Definition ? Definition['stateType'] : unknown,
  OutcomeOf<Definition> extends { readonly result: infer Result } ? Result : unknown
>;

/** Options of {@link SagaClient.watch} and {@link TaskClient.watch}. */
export interface WatchOptions {
  /** The `cursor` of the last snapshot that you have, from any process. The first one is then left out if nothing has changed. */
  readonly after?: string | undefined;
  /** Makes the iterator reject with the signal's reason. The saga goes on. */
  readonly signal?: AbortSignal;
}

/** Options of {@link SagaClient.request}. */
export interface RequestOptions {
  /**
   * Requests of one name with the same key count once and get the same reply, also after the saga has ended. A loop remembers the
   * last 1000 keys of its earlier runs. At most 255 bytes.
   */
  readonly dedupeKey?: string;
  /**
   * The longest wait for the reply, in milliseconds. The saga may still handle the request afterwards.
   * @defaultValue 30_000
   */
  readonly timeoutMs?: number;
  /** Ends the wait, but does not take the request back. */
  readonly signal?: AbortSignal;
  /** The sender's name, for the audit trail. At most 255 bytes. */
  readonly by?: string;
}

/** Made by {@link sagaClient}. Its calls reject with `SagaConflictError` if the id belongs to another definition. */
export interface SagaClient<Definition = AnyDefinition> {
  /** The saga as it is stored; undefined if there is none. No worker needs to run. */
  read(id: string): Promise<SnapshotOf<Definition> | undefined>;
  /**
   * Yields the saga now and whenever it has changed, until it has ended. It may skip snapshots, but never the last one. It notices
   * the writes of this process at once, and most others after about `pollMs`. After its first reading it outlasts an outage of the database.
   * @throws SagaNotFoundError if there is no such saga
   */
  watch(id: string, options?: WatchOptions): AsyncGenerator<SnapshotOf<Definition>, void>;
  /**
   * Sends a signal for `s.receive`, and resolves with the reply once that is stored. It also fails as {@link Coordinator.signal} does.
   * @throws RequestRefusedError if the saga refuses
   * @throws TccSagaError with the code `NO_REPLY` if the saga ends without replying, or takes the request with `s.waitFor`
   * @throws DeadlineError after `timeoutMs`; repeat the call with the same `dedupeKey`
   */
  request<Name extends keyof SignalsOf<Definition> & string>(
    id: string,
    name: Name,
    payload: RequestPayloadOf<SignalsOf<Definition>[Name]>,
    options?: RequestOptions,
  ): Promise<ReplyOf<SignalsOf<Definition>[Name]>>;
}

/** A task at one moment. */
export interface TaskSnapshot<Result = unknown, Progress = unknown> extends Pick<
  SagaSnapshot,
  'id' | 'ended' | 'cursor'
> {
  /** A task is `waiting` before its first attempt and between attempts. A `stuck` one needs a person; `error` says why. */
  readonly status: TaskStatus;
  /** The last progress of the attempt that is running. */
  readonly progress: Progress | undefined;
  /** The value that a completed task returned. */
  readonly result: Result | undefined;
  /** Why it has failed or is stuck, or why its last attempt failed. */
  readonly error: string | undefined;
}

/** Options of {@link TaskClient.begin}. */
export interface TaskBeginOptions<Input, Tx = SqlTransaction<Dialect>> extends BeginOptions<Input, Tx> {
  /**
   * Of the tasks that are due, those of a higher priority start first. It also holds for later attempts.
   * @defaultValue 'normal'
   */
  readonly priority?: 'high' | 'normal' | 'low' | undefined;
  /**
   * Replaces an earlier task with this `id` if that has ended, and was begun at least this many milliseconds ago. So with 0, there is
   * one task for the id while it waits or runs, and the id is free afterwards. It needs `id`.
   * @defaultValue the id is taken until its task is pruned
   */
  readonly onceForMs?: number | undefined;
}

/** The answer of {@link TaskClient.remove}. Only `removed` has changed anything. */
export type RemoveResult = 'removed' | 'running' | 'ended' | 'missing';

/** The answer of {@link TaskClient.retry}: `retried`, or why not. The input of an `erased` task is gone. */
export type RetryResult = 'retried' | 'missing' | 'erased' | Exclude<TaskStatus, 'failed'>;

/** Selects tasks for {@link TaskClient.list}. All conditions must hold. */
export interface TaskFilter extends Pick<ListFilter, 'labels' | 'limit'> {
  readonly status?: TaskStatus | undefined;
}

/** A task in a list. */
export interface ListedTask<Input = unknown, Result = unknown> extends Pick<
  TaskSnapshot<Result>,
  'id' | 'status' | 'result' | 'error'
> {
  readonly input: Input;
  /** The time at which it was begun, or last retried. */
  readonly createdAt: Date;
}

/** Made by {@link taskClient}. Its calls reject with `SagaConflictError` if the id belongs to another definition. */
export interface TaskClient<
  Input = unknown,
  Result = unknown,
  Progress = unknown,
  Tx = SqlTransaction<Dialect>,
> {
  /** Begins the task once for each `id`, with `tx` if and when that commits. See {@link Coordinator.begin}. */
  begin(options: TaskBeginOptions<Input, Tx>): Promise<BeginResult>;
  /** Begins all of these tasks in one transaction, or none. The answers have their order. */
  beginMany(
    tasks: readonly Omit<TaskBeginOptions<Input>, 'tx'>[],
    options?: Pick<MessageOptions<Tx>, 'tx'>,
  ): Promise<BeginResult[]>;
  /**
   * Deletes a task that is waiting or stuck, and frees its id. After `removed`, no attempt begins and no hook runs.
   * @throws TccSagaError with the code `TASK_HAS_PARENT` if a saga began it with `s.child`
   */
  remove(id: string, options?: Pick<MessageOptions<Tx>, 'tx'>): Promise<RemoveResult>;
  /** Removes all tasks that are waiting or stuck, except the children of sagas, and returns how many. */
  clear(options?: Pick<MessageOptions<Tx>, 'tx'>): Promise<number>;
  /**
   * Runs a failed task again under its id, with its input and all of its attempts.
   * @throws TccSagaError with the code `TASK_HAS_PARENT` if a saga began it with `s.child`
   */
  retry(id: string, options?: MessageOptions<Tx>): Promise<RetryResult>;
  /** Keeps all processes from taking up these tasks until `resume`. Running attempts go on, and tasks can still be begun. */
  pause(options?: Pick<MessageOptions<Tx>, 'tx'>): Promise<void>;
  /** Ends a pause. */
  resume(options?: Pick<MessageOptions<Tx>, 'tx'>): Promise<void>;
  /** Whether these tasks are paused. */
  isPaused(): Promise<boolean>;
  /** The tasks that fit, the oldest first. */
  list(filter?: TaskFilter): Promise<ListedTask<Input, Result>[]>;
  /** The task as it is stored; undefined if there is none. */
  read(id: string): Promise<TaskSnapshot<Result, Progress> | undefined>;
  /** See {@link SagaClient.watch}. */
  watch(id: string, options?: WatchOptions): AsyncGenerator<TaskSnapshot<Result, Progress>, void>;
  /**
   * Waits for the end of the task, as {@link Coordinator.wait} does, and resolves with its result.
   * @throws TccSagaError with the code `TASK_FAILED` or `TASK_CANCELLED`
   */
  result(id: string, options?: WaitOptions): Promise<Result>;
  /**
   * Cancels the task: no further attempt begins, and the `signal` of a running one aborts. If that attempt returns before its `signal`
   * has aborted, or never used its `signal`, the work is done and the task is `completed`. Otherwise it is `cancelled`.
   * @throws SagaNotFoundError if there is no such task, or it has ended
   */
  cancel(id: string, options?: MessageOptions<Tx>): Promise<void>;
}
