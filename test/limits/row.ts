// The contract between the kit of limits and a part that runs the user's work.

/** The options of one queue: a topic, a subscriber, a definition or a job. */
export interface Queue {
  readonly localConcurrency?: number;
  /** The limit that all processes share. */
  readonly sharedLimit?: number;
  /** The time limit of one piece of work. One that has passed it is repeated soon. */
  readonly timeoutMs?: number;
}

/** The options of one process. */
export interface Settings {
  readonly queues: Readonly<Record<string, Queue>>;
  readonly concurrency?: number;
  readonly work: (queue: string, id: number, signal: AbortSignal) => Promise<void>;
}

/** A process that works. */
export interface Worker {
  readonly health: () => { readonly status: string; readonly lastError?: Error | undefined };
  readonly close: (options: { readonly drainMs: number }) => Promise<unknown>;
  readonly setLocalConcurrency?: (queue: string, size: number) => unknown;
  /** Blocks its event loop for longer than its lease. Resolves afterwards. */
  readonly block?: () => Promise<unknown>;
}

/** One store, and the processes on it. */
export interface Site {
  readonly start: (settings: Settings) => Worker | Promise<Worker>;
  /** Stores work from another process. Its pieces are independent of each other. At least one worker has been started. */
  readonly add: (queue: string, ids: readonly number[]) => Promise<unknown>;
  /** Lets time pass, virtual or real. */
  readonly pass: (ms: number) => Promise<unknown>;
}

export type Rule =
  | 'default slots'
  | 'own slots'
  | 'total'
  | 'overdue work'
  | 'shared limit'
  | 'claims'
  | 'close'
  | 'waiting'
  | 'blocked loop';

export interface Row {
  readonly defaultSlots: number;
  /** Called inside a test, so it may clean up with `onTestFinished`. The kit closes the workers. */
  readonly open: () => Site | Promise<Site>;
  /** The rules that do not apply, each with its reason. */
  readonly exempt?: Readonly<Partial<Record<Rule, string>>>;
}
