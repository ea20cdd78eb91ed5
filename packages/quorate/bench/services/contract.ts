/** What the benchmark and the processes of its services tell each other. */

/** A service in a process of its own. */
export interface Site {
  readonly contender: string;
  readonly role: 'publisher' | 'subscriber';
  readonly url: string;
  readonly redisPort: number;
  /** Keeps the contenders apart in Redis. */
  readonly prefix: string;
}

export interface Event {
  readonly key: string;
  /** An event that `fails` does so until it has used an attempt. The commit of a `timed` one notifies the benchmark. */
  readonly payload: {
    readonly n: number;
    readonly note: string;
    readonly fails: boolean;
    readonly timed: boolean;
  };
}

/** The events numbered from `from`. A backlog is held back until the command `resume`. */
export interface Load {
  readonly from: number;
  readonly count: number;
  readonly keys: number;
  readonly failEvery?: number;
}

/** `trickle` publishes single events at random times, and answers with the time just before each commit. */
export type Command =
  { readonly fill: Load } | { readonly trickle: Load; readonly meanMs: number } | 'resume';

/** A clock that all processes of a machine share, in milliseconds. */
export const sharedNow = (): number => Number(process.hrtime.bigint()) / 1e6;
