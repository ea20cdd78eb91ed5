/** The coordinator as its users see it: options, calls and their guarantees. */
import type {
  DrainOptions,
  DrainResult,
  ErrorReportOptions,
  Health,
  QueueStatus,
  RestoreContext,
  Runtime,
} from '@quorate/runtime';
import type { Dialect, PruneOptions, SqlDatabase, SqlTransaction } from '@quorate/sql';
import type { AnyDefinition, InputOf, OutcomeOf, SignalsOf } from '../../definitions/definition.js';
import type { Instance } from '../../operations/instance.js';
import type { SagaDatabase } from '../../saga-database.js';
import type { MemoryStore } from '../../stores/memory/memory-store.js';

/** Options of {@link createCoordinator}. */
export interface CoordinatorOptions extends ErrorReportOptions {
  /**
   * The database with the table `saga_instance`: PostgreSQL, MySQL 8 or MariaDB 10.6 and newer, or SQLite for processes on
   * one machine; or `memoryStore()` for tests.
   */
  readonly db: SqlDatabase<Dialect> | MemoryStore;
  /**
   * The definitions that this process can run. It claims no instance of another one.
   * @defaultValue none yet; see {@link Coordinator.register}
   */
  readonly definitions?: readonly AnyDefinition[];
  /** @defaultValue systemRuntime */
  readonly runtime?: Runtime;
  /**
   * Names this coordinator in the table and in events. Two coordinators may have the same name: the fence, not the
   * name, tells them apart.
   * @defaultValue a random name
   */
  readonly owner?: string;
  /**
   * The name of this service. Participants tell its sagas from those of other services that have the same name and id. A saga
   * keeps the name with which it began. With it, they also refuse a call whose input changes between attempts.
   */
  readonly service?: string | undefined;
  /**
   * The time after which others take over the instances of a silent process, in milliseconds. Renewed at a third.
   * @defaultValue 15_000
   */
  readonly leaseMs?: number;
  /**
   * How often it looks for instances that others began or gave up, in milliseconds; sooner after a hint. Left
   * out, a coordinator on a pool of `pg` listens for notifications on a further connection, and looks less
   * often while idle. It is idle after ten seconds without work, but never behind a pooler, with
   * `sleepAfterMs`, or if a definition has a `limit`. A saga waits for the slower poll if its row was changed
   * by hand, if it was begun or signalled through another driver than `pg`, or if that transaction stayed
   * open for more than eight seconds.
   * @defaultValue 1000; 5000 while it is idle and notified
   */
  readonly pollMs?: number;
  /**
   * Lets a serverless database sleep. After this many milliseconds without work, the coordinator sends no statement until it is
   * called or a saga that it knows of is due. It does not notice what other processes begin or signal.
   * @defaultValue it never sleeps
   */
  readonly sleepAfterMs?: number;
  /**
   * The deadline of each statement on the store, and of each wait for a connection, in milliseconds. Past it the connection is
   * dropped, the failure is reported, and the work goes on with a new one.
   * @defaultValue 10_000, on MongoDB the database's; for a renewal a third of `leaseMs` if that is less, but at least 1000
   */
  readonly timeoutMs?: number;
  /**
   * The most instances in work at a time in this coordinator, of all definitions together; the others wait in the database. Free
   * slots go to the definition that holds the fewest. It is also the default of each definition's `localConcurrency`.
   * @defaultValue no total, and 64 for each definition
   */
  readonly concurrency?: number;
  /**
   * The attempt from which on an instance is reported as stuck.
   * @defaultValue 10
   */
  readonly stuckAfter?: number;
  /**
   * The most hooks that share a transaction, and so a commit, when their instances end at the same time. They run one after
   * another; if one throws, each runs again in a transaction of its own. Raise it only for short hooks: a slow one delays all
   * others, and its row locks and `set local` last until the shared commit.
   * @defaultValue 1
   */
  readonly hooksPerCommit?: number;
  /**
   * Whether the declared sagas that it begins store their steps in pages, as function sagas always do. The bytes of a saga then grow
   * with its steps, not with their square. Only coordinators that have this option can run or read such sagas, whatever its value:
   * turn it off while a process runs a release without it.
   * @defaultValue true
   */
  readonly pagedSteps?: boolean;
  /**
   * Deletes old rows once an hour, after `start` or in a `drain`. `{}` keeps what has ended for 30 days. Give
   * all processes the same ages, because each of them prunes. The first run is within a minute of the start.
   * A failure makes `health()` `degraded` until a retry succeeds.
   * @defaultValue nothing is deleted
   */
  readonly retention?: SagaRetention | false | undefined;
  /** Makes headers for each `begin`, such as the tenant of the request that is being served. The trace context is added anyway. */
  readonly headers?: () => Readonly<Record<string, string>>;
  /** Wraps each step, compensation and hook, which otherwise run in an empty async context. It gets the instance's headers. */
  readonly restoreContext?: RestoreContext;
}

/** Options of {@link createCoordinator} on MongoDB. */
export interface SessionCoordinatorOptions extends Omit<CoordinatorOptions, 'db'> {
  /** The result of `mongoDatabase()`. Its collections are created at their first use. */
  readonly db: SagaDatabase;
}

/** Options for beginning an instance. */
export interface BeginOptions<Input, Tx = SqlTransaction<Dialect>> {
  /**
   * Stored as at most 1 MiB of JSON. Date, bigint, Map, Set, bytes and undefined keep their types; an instance of another class
   * becomes its data.
   */
  readonly input: Input;
  /**
   * The global transaction id, at most 255 bytes. Beginning again with the same id and input begins nothing.
   * @defaultValue 128 random bits
   */
  readonly id?: string;
  /** The same key with the same definition begins one instance only, however often it is called. At most 255 bytes. */
  readonly dedupeKey?: string;
  /**
   * With `'first'`, a begin whose `id` or `dedupeKey` is taken is a repetition even if its input differs, as
   * by a timestamp. Inputs are compared without the order of their keys and without fields that are
   * `undefined` or `null`. An erased saga accepts any input.
   * @defaultValue a saga or TCC refuses another input, and a task that has failed or was cancelled is
   * replaced
   */
  readonly useInput?: 'first' | undefined;
  /**
   * It starts after this many milliseconds, or earlier when it gets a signal or an order such as {@link Coordinator.retry}.
   * Its deadline runs from that start.
   * @defaultValue 0
   */
  readonly delayMs?: number;
  /** Stored with the instance, its children and its next runs, for `restoreContext`. At most 16 KiB as JSON. */
  readonly headers?: Readonly<Record<string, string>>;
  /**
   * Up to 8 values of at most 255 bytes by which `list` finds it, such as `{ customer: '42' }`. They never
   * change. Its children, next runs and reruns have them too. A name has at most 64 characters. In SQL,
   * labels cost one more statement, and a transaction if there is none.
   */
  readonly labels?: Readonly<Record<string, string>>;
  /**
   * A transaction of the caller's on the coordinator's database: the instance begins when it commits, or never.
   * After the commit call {@link Coordinator.wake} or {@link Coordinator.wait}, which spares the wait for the poll.
   */
  readonly tx?: Tx;
}

/** The result of {@link Coordinator.begin}. */
export interface BeginResult {
  /** The instance's id: that of the earlier one when `created` is false. */
  readonly id: string;
  /** Whether this call began it. */
  readonly created: boolean;
}

/** Options for waiting for an end. */
export interface WaitOptions {
  /** @defaultValue no limit */
  readonly timeoutMs?: number;
  /** Ends the wait, but not the instance. */
  readonly signal?: AbortSignal;
}

/** Selects instances for {@link Coordinator.list}. All conditions must hold. */
export interface ListFilter {
  /** The name of the definition. */
  readonly definition?: string;
  readonly statuses?: readonly Instance['status'][];
  readonly dedupeKey?: string;
  /** Only those that began at least this many milliseconds ago. */
  readonly olderThanMs?: number;
  /** Only those that have not ended. */
  readonly unfinished?: boolean;
  /** Only those whose input, results or errors contain this text, in a string or as a piece of their JSON. It reads all rows that fit otherwise. */
  readonly text?: string;
  /** Only those that have all of these labels. It uses an index. */
  readonly labels?: Readonly<Record<string, string>>;
  /** Only those that wait for a limit, which `queues()` counts as `blocked`. It reads all unfinished rows that fit otherwise. */
  readonly waitsFor?: 'limit';
  /** The last instance of the page before. The list goes on behind it, also if it has been pruned since. */
  readonly after?: Pick<Instance, 'id' | 'createdAt'> | undefined;
  /** @defaultValue 100 */
  readonly limit?: number;
}

/** Options of a message to a saga. */
export interface MessageOptions<Tx = SqlTransaction<Dialect>> {
  /** The sender's name, for the audit trail. At most 255 bytes. */
  readonly by?: string;
  /** A transaction of the caller's on the coordinator's database. */
  readonly tx?: Tx;
}

/** How long the ended tasks of one queue are kept, in milliseconds, or `Infinity` for ever. Without an age, that of sagas holds. */
export interface TaskRetention {
  /** Tasks that have completed. */
  readonly completedMs?: number;
  /** Tasks that have failed or were cancelled. */
  readonly failedMs?: number;
}

/** How long rows are kept, in milliseconds: at least a minute, or `Infinity` for ever. */
export interface SagaRetention {
  /**
   * Sagas, tasks and TCCs, after their end. Then their dedupe keys are free again.
   * @defaultValue 30 days
   */
  readonly sagasMs?: number;
  /** Other ages for the ended tasks of some queues, by the name of the task. They may be shorter than a minute. */
  readonly tasks?: Readonly<Record<string, TaskRetention>>;
  /**
   * The rows of `barrier`. A compensation whose step's row is gone does nothing, so choose more than your longest saga takes.
   * @defaultValue Infinity
   */
  readonly barrierMs?: number;
}

/** Options of {@link Coordinator.prune}. */
export interface CoordinatorPruneOptions extends PruneOptions {
  /** Other ages for some queues, by the name of their task. Beside them, `olderThanMs` may be `Infinity`. */
  readonly tasks?: Readonly<Record<string, TaskRetention>>;
}

/** Options of a signal. */
export interface SignalOptions<Tx = SqlTransaction<Dialect>> extends MessageOptions<Tx> {
  /**
   * Signals of one name with the same key count once, such as the deliveries of one webhook. A repeat resolves without an effect,
   * also after the saga has ended. A loop remembers the last 1000 keys of its earlier runs. At most 255 bytes.
   */
  readonly dedupeKey?: string;
}

/** Options of {@link Coordinator.forceEnd}. */
export interface ForceEndOptions {
  /** The name of the person who decides. At most 255 bytes. */
  readonly by: string;
  /** The reason, for the audit trail. At most 2000 characters. */
  readonly why: string;
  /**
   * The status with which it ends.
   * @defaultValue 'compensated'
   */
  readonly as?: 'compensated' | 'completed';
}

/** One saga with the types of its definition. Its calls reject with `SagaConflictError` if the id belongs to another definition. */
export interface SagaHandle<Definition, Tx = SqlTransaction<Dialect>> {
  readonly id: string;
  /** See {@link Coordinator.signal}. */
  signal<Name extends keyof SignalsOf<Definition> & string>(
    name: Name,
    ...rest: undefined extends SignalsOf<Definition>[Name]
      ? [payload?: SignalsOf<Definition>[Name], options?: SignalOptions<Tx>]
      : [payload: SignalsOf<Definition>[Name], options?: SignalOptions<Tx>]
  ): Promise<void>;
  /** See {@link Coordinator.wait}. */
  wait(options?: WaitOptions): Promise<OutcomeOf<Definition>>;
}

/** Runs TCCs and sagas to their end. Made by {@link createCoordinator}. `Tx` is the type of a caller's transaction. */
export interface Coordinator<Tx = SqlTransaction<Dialect>> extends AsyncDisposable {
  /** Its name in the table and in events. */
  readonly owner: string;
  /**
   * Begins to work on instances, also on those that others began, until {@link Coordinator.close}. Keeps the process alive.
   * A coordinator that was not started can still begin instances, look and wait.
   *
   * Awaiting the result is optional. It settles after the first poll, and rejects only with `SCHEMA_MISSING`, if the tables are
   * missing. The coordinator goes on trying in any case, and another start then waits for the next poll.
   */
  start(): PromiseLike<void>;
  /** The drain within limits, for a function that its platform ends at a deadline. A saga that still runs after `drainMs` is given back. */
  drain(options: DrainOptions): Promise<DrainResult>;
  /**
   * Works on the instances that are due, and resolves when none is due and none runs here: for tests, scheduled jobs and
   * functions. It needs no {@link Coordinator.start}. Sagas that sleep, wait for a signal or pause before another attempt stay.
   */
  drain(): Promise<void>;
  /**
   * Whether it can claim sagas and renew their leases, and whether the queues keep up. `stalled` before
   * `start` and after `close`. It is `degraded` while a saga is stuck, overdue or hangs, and while the last
   * step, hook, write, poll or renewal has failed. It is `stalled` after 30 seconds of failed polls, or of
   * overdue steps that fill `concurrency`.
   */
  health(): Health;
  /** Reads from the tables what waits in all processes, and why: a row for each saga and task. It needs no `start`. */
  queues(): Promise<QueueStatus[]>;
  /**
   * Adds a definition, and returns it: for participants that are made after the coordinator, as by a container.
   * @throws InvalidOptionError if the coordinator has one of that name and version
   */
  register<Definition extends AnyDefinition>(definition: Definition): Definition;
  /**
   * Begins an instance. Once this resolves, and `options.tx` if there is one has committed, a TCC will end confirmed or
   * cancelled, and a saga completed or compensated, whatever crashes in between, as long as some coordinator that holds its definition runs now and then.
   * When it rejects with a lost connection the instance may have begun: begin again with the same `id` or `dedupeKey`.
   * @throws SagaConflictError if `id` belongs to another definition, or `id` or `dedupeKey` to a saga or TCC with another input
   */
  begin<Definition extends AnyDefinition>(
    definition: Definition,
    options: BeginOptions<InputOf<Definition>, Tx>,
  ): Promise<BeginResult>;
  /**
   * The current state of an instance; undefined if there is none. One query.
   *
   * Tasks are stored as sagas with a single step named `run`, so `coordinator.list` and `coordinator.status`
   * show them too. There, the task's own status is `taskStatus`, and `status` is `compensated` if it failed
   * or was cancelled.
   *
   * In `status(id)` and the inspector, a step's `failures` are its last five failed attempts, the newest with
   * its stack trace.
   */
  status(id: string): Promise<Instance | undefined>;
  /** Finds instances, the oldest first. */
  list(filter?: ListFilter): Promise<Instance[]>;
  /**
   * Resolves when the instance has ended: at once if this process ends it or is notified, else within `pollMs`. It keeps waiting
   * while a saga is stuck, and while no coordinator takes it up, which it reports after five seconds as `NO_COORDINATOR`: give
   * a request that waits a `timeoutMs`. It follows a function saga that goes on as a new run, and so do signals and orders.
   * @throws SagaNotFoundError if there is no such instance
   * @throws DeadlineError after `timeoutMs`; the instance goes on
   */
  wait<Definition extends AnyDefinition = AnyDefinition>(
    id: string,
    options?: WaitOptions,
  ): Promise<OutcomeOf<Definition>>;
  /**
   * Sends a signal to a saga, for the step of this name that waits for it, now or later. In a declared saga
   * the first signal counts; a function saga takes one for each wait, and accepts any name. With `tx`, it is
   * sent when that transaction commits, and until then this one saga cannot move. A saga may still be
   * compensated after it. Without a payload, `{ tx }` or `{ tx, dedupeKey }` may take its place. With any
   * other field, write `signal(id, name, undefined, { tx, by })`. A missing payload arrives as `null`. On
   * SQLite, `tx` holds up all sagas, and a running attempt is lost if `tx` lasts longer than `leaseMs`.
   *
   * A declared saga may still time out after accepting the signal.
   * @throws TccSagaError with the code `UNKNOWN_SIGNAL` if no step waits for this name, and `SIGNAL_TOO_LATE` if the saga compensates
   * @throws SagaNotFoundError if there is no such saga, or it has ended
   * @throws TccSagaError with the code `TOO_MANY_SIGNALS` if its present run has 1000 messages; orders still get through
   */
  signal(id: string, name: string, payload?: unknown, options?: SignalOptions<Tx>): Promise<void>;
  /** `signal` and `wait` for one saga, with the names, payloads and result that its definition declares. It sends no query itself. */
  handle<Definition extends AnyDefinition>(definition: Definition, id: string): SagaHandle<Definition, Tx>;
  /**
   * Cancels a saga: its steps are compensated, unless its pivot is done. `wait` tells which. For a TCC that
   * is still trying, the deadline passes now. Afterwards the saga stores no further reply, unless its pivot
   * succeeds.
   * @throws SagaNotFoundError as {@link Coordinator.signal}
   */
  cancel(id: string, options?: MessageOptions<Tx>): Promise<void>;
  /**
   * Tries the steps of a saga again at once that wait for another attempt, or whose compensation is stuck. A task that has failed
   * starts again, as by {@link TaskClient.retry}.
   * @throws SagaNotFoundError as {@link Coordinator.signal}
   */
  retry(id: string, options?: MessageOptions<Tx>): Promise<void>;
  /**
   * Takes a step that fails for done, or its compensation while the saga goes back: somebody saw to it by hand.
   * @throws TccSagaError with the code `UNKNOWN_STEP`, or `NOTHING_TO_SKIP` if the step has not begun or is done
   * @throws SagaNotFoundError as {@link Coordinator.signal}
   */
  skip(id: string, step: string, options?: MessageOptions<Tx>): Promise<void>;
  /**
   * Ends a hopeless saga as it stands, and records who did so and why. No step, compensation or hook runs,
   * and no coordinator needs to hold its definition. A step in flight may still take effect. Its running
   * children are cancelled, and its parent goes on. Its status and outcome have `forced`. Repeating the call
   * is harmless. A TCC ends as `cancelled`, or with `as: 'completed'` as `confirmed`. The call needs no slot.
   * @throws SagaNotFoundError if there is no such saga, or it has ended by itself
   */
  forceEnd(id: string, options: ForceEndOptions): Promise<void>;
  /**
   * Runs a saga that has ended again from `step` on, as a new saga with the same input and version. It has an id of its own, so
   * barriers let its calls through: steps that were not undone take effect a second time, and the hook runs again. Earlier steps
   * that were undone run again too; the others keep their results, and the new saga never compensates them.
   *
   * A saga has one rerun, however often you ask and for whichever step. For another one, rerun the rerun.
   *
   * `s.uuid()` and `s.random()` give new values only after the last step that the rerun keeps, so draw an
   * idempotency key just before the step that uses it.
   * @throws SagaNotFoundError if there is no such saga
   * @throws TccSagaError with the code `SAGA_NOT_ENDED` if it is in progress, or is a TCC
   */
  rerun(id: string, step: string, options?: Pick<MessageOptions, 'by'>): Promise<BeginResult>;
  /**
   * Changes the `localConcurrency` of the definition with this name, in this coordinator only. Instances that run go on, and no
   * further one begins until they are fewer than the new number. The option `concurrency` still bounds all definitions together.
   * @throws InvalidOptionError for a name that is not registered, or a number that is no integer from 1 to 10_000
   */
  setLocalConcurrency(name: string, localConcurrency: number): void;
  /** A hint that something may be due: looks now rather than at the next poll. */
  wake(): void;
  /**
   * Deletes the instances that ended longer ago, and returns how many. Their dedupe keys are free again afterwards. It keeps the
   * children of a saga until that saga has ended. The age of all runs of a loop counts from the end of the last one.
   */
  prune(options: CoordinatorPruneOptions): Promise<number>;
  /**
   * Erases the inputs, outputs, states, signals, headers and error texts of the chosen instances that have ended, and of their
   * children, later runs and reruns. Ids, dedupe keys, labels, statuses and times stay, so duplicates are still dropped. An erased
   * instance cannot run again. After an error, call it again.
   */
  erase(choice: EraseChoice): Promise<ErasedInstances>;
  /**
   * Lets running instances go on for up to `drainMs` (5_000 by default). Meanwhile they can begin, signal and
   * await others, and the coordinator claims only what a caller in this process awaits, and tasks that it
   * began earlier while it had a free slot. Then it aborts the rest and gives it back, so that others take it
   * up at once; that costs a step none of its attempts. Returns within `drainMs` and a second, even if the
   * database is silent. Idempotent. Call it before you end the pool, so that others can take over at once.
   */
  close(options?: { readonly drainMs?: number }): Promise<void>;
}

/** Chooses what to erase: all that has the key, and all that has the labels. It needs at least one of the two. */
export interface EraseChoice {
  /** An id or a dedupe key, of any definition. */
  readonly key?: string | undefined;
  /** An instance must have all of them. */
  readonly labels?: Readonly<Record<string, string>> | undefined;
}

/** The result of {@link Coordinator.erase}. */
export interface ErasedInstances {
  /** The number of instances that this call has erased. */
  readonly erased: number;
  /** Those that were left alone: they have not ended, or a parent or a loop that goes on may still read them. */
  readonly living: readonly Pick<Instance, 'id' | 'definition' | 'status'>[];
}
