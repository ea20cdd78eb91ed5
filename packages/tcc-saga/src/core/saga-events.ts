/** The events that the decision function of a saga takes, and the commands that it returns. */
import type { SagaOp, SagaRecord } from './saga-record.js';

/** The terms on which a step is repeated after an error. */
export interface RetryTerms {
  readonly retryMs: number;
  /** False if the failure counts against no limit. */
  readonly usesAttempt?: boolean;
  /** Set if another process could not be reached: the time at which that began. */
  readonly outageMs?: number;
  /** Set if another attempt cannot help. */
  readonly isFinal?: true;
}

/** The outcome of an invocation. `failed` means that its effect is unknown, `later` that the step waits, `throttled` that it never began. */
export type StepResult =
  | {
      readonly outcome: 'succeeded' | 'skipped';
      readonly output?: unknown;
      readonly types?: unknown;
      /** See `StepRecord.stands`. */
      readonly stands?: true;
    }
  | { readonly outcome: 'unstorable'; readonly error: string }
  | (RetryTerms & {
      readonly outcome: 'refused' | 'failed';
      readonly error: string;
      /** Set for a refusal if other calls of the step may have had an effect. */
      readonly isPartial?: boolean;
      readonly stack?: string | undefined;
    })
  | { readonly outcome: 'throttled'; readonly retryMs: number }
  | { readonly outcome: 'later'; readonly untilMs: number };

/** An order from outside: by a caller, or a person at the command line. */
export type SagaOrder =
  /** Turns the saga back, unless it is past its pivot. */
  | { readonly type: 'cancel' }
  /** Tries everything again at once that waits for another attempt, or is stuck. */
  | { readonly type: 'retry' }
  /** Takes a step that fails, or a compensation, for done. */
  | { readonly type: 'skip'; readonly step: string };

export type SagaEvent =
  | {
      readonly type: 'returned';
      readonly op: SagaOp;
      readonly step: string;
      readonly result: StepResult;
    }
  /** The time of a command `wait` has come. */
  | { readonly type: 'due' }
  | { readonly type: 'deadline' }
  /** Messages came in, `read` in all: steps that wait are asked again, and the orders are followed. */
  | { readonly type: 'mail'; readonly orders: readonly SagaOrder[]; readonly read: number }
  /** The command `read-mail` is done. */
  | { readonly type: 'mail-read' }
  /** The state of the last `store` command is durable. */
  | { readonly type: 'stored' }
  /** The transaction of the last write was rolled back, because its hook failed. */
  | { readonly type: 'end-failed'; readonly untilMs: number };

export type SagaCommand =
  | { readonly type: 'invoke'; readonly op: SagaOp; readonly steps: readonly string[] }
  /** The saga turns back: ask the steps in flight to stop, and wait for them all the same. */
  | { readonly type: 'interrupt' }
  /** Send the event `mail` if the store has new messages, and then `mail-read`. */
  | { readonly type: 'read-mail' }
  /** Send the event `due` at this time. */
  | { readonly type: 'wait'; readonly untilMs: number }
  /**
   * Make `record` durable in one fenced write, and answer with `stored`. `decision` goes on at once; `retry` gives the
   * saga up until `untilMs`; `end` is the last write, in one transaction with the hook.
   */
  | {
      readonly type: 'store';
      readonly why: 'decision' | 'retry' | 'end';
      readonly record: SagaRecord;
      readonly untilMs?: number;
    };
