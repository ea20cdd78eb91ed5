// Written by `npm run generate` from packages/distributed-lock/src/contract.ts. Edit that file.
export type LockMode = 'exclusive' | 'shared' | 'permits';

export interface ClaimId {
  /** 1 to 255 bytes of UTF-8; any character may occur. */
  readonly key: string;
  /** 1 to 255 bytes of UTF-8 without control characters. Claiming again as the same owner is the same claim. */
  readonly owner: string;
}

export interface ClaimRequest extends ClaimId {
  readonly mode: LockMode;
  /** How many permits; 1 unless the mode is `permits`. */
  readonly permits: number;
  /**
   * The total number of permits, as stated by the client; 1 unless the mode is `permits`. Never less than `permits`.
   */
  readonly total: number;
  /**
   * The claim, or its place in the queue, expires after this many milliseconds unless it is claimed again or renewed.
   */
  readonly leaseMs: number;
  /** Whether to take a place in the queue. False: granted at once, or `busy` with nothing left behind. */
  readonly wait: boolean;
  /**
   * Set for a claim that is asked for only once and then keeps the lock for this many milliseconds, as a tick of `once` does. A
   * backend whose votes can be tied may vote again within that time. Others ignore it.
   */
  readonly atLeastMs?: number | undefined;
}

export interface ClaimGrant {
  readonly state: 'granted';
  /** Higher than every fence granted for the key before; `undefined` if and only if `fencing` is `none`. */
  readonly fence: number | undefined;
  /**
   * For this many milliseconds after the request was sent, nobody else is granted a conflicting claim. Measured by a
   * perfect clock: the core subtracts the drift. Usually `leaseMs`.
   */
  readonly validMs: number;
}

export type ClaimResult =
  | ClaimGrant
  /** It has a place in the queue, for `leaseMs` from now. A holder that waits for an upgrade keeps its lock. */
  | { readonly state: 'waiting' }
  /** It has nothing, and no place. A holder that asked for an upgrade keeps its lock. */
  | { readonly state: 'busy' };

export type ConvertResult =
  | ClaimResult
  /** Another holder waits for an upgrade already. The claim keeps its lock. */
  | { readonly state: 'deadlock' }
  /** The owner holds nothing. Nothing was left behind: a conversion never makes a claim. */
  | { readonly state: 'lost' };

export type RenewResult = { readonly state: 'held'; readonly validMs: number } | { readonly state: 'lost' };

export type ReleaseResult = 'released' | 'lost';

export interface LockStatus {
  readonly holders: readonly {
    readonly owner: string;
    readonly mode: LockMode;
    readonly permits: number;
    readonly fence: number | undefined;
  }[];
  readonly waiting: number;
}
