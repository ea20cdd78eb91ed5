// `@quorate/replicated-log/lock`. The locks live in a package that depends on this one, so this entry is built from generated
// copies of their source; see scripts/generate/lock-copies.mjs.
import type * as contract from './lock-copies/contract.gen.js';
import * as keeper from './lock-copies/lease-keeper.gen.js';
import * as format from './lock-copies/lock-format.gen.js';
import * as machine from './lock-copies/lock-machine.gen.js';
import * as table from './lock-copies/lock-table.gen.js';

/** @deprecated Use `memoryLockSpace` of `@quorate/distributed-lock/memory`. */
export class LockTable extends table.LockTable {
  /** Removes the expired claims of all keys, or of one, and grants what becomes free. */
  override expire(nowMs: number): void;
  override expire(key: string, nowMs: number): void;
  override expire(...args: [nowMs: number] | [key: string, nowMs: number]): void {
    if (args.length === 2) super.expire(...args);
    else for (const key of [...this.keys()]) super.expire(key, args[0]);
  }

  /** No claim expires before this time: of all keys, or of one. */
  override nextExpiryMs(key?: string): number | undefined {
    if (key !== undefined) return super.nextExpiryMs(key);
    let nextMs = Infinity;
    for (const one of this.keys()) nextMs = Math.min(nextMs, super.nextExpiryMs(one) ?? Infinity);
    return nextMs === Infinity ? undefined : nextMs;
  }
}

/** @deprecated Use `@quorate/distributed-lock/replicated-log`. */
export const LockMachine: typeof machine.LockMachine = machine.LockMachine;

/** @deprecated Use `@quorate/distributed-lock/replicated-log`. */
export type LockMachine = machine.LockMachine;
/** @deprecated Use `@quorate/distributed-lock/replicated-log`. */
export type LockQuery = machine.LockQuery;
/** @deprecated Use `@quorate/distributed-lock/replicated-log`. */
export type LockResult = machine.LockResult;

/** @deprecated `replicatedLockSpace` of `@quorate/distributed-lock/replicated-log` keeps the leases itself. */
export const keepLeases: typeof keeper.keepLeases = keeper.keepLeases;

/** @deprecated `replicatedLockSpace` of `@quorate/distributed-lock/replicated-log` keeps the leases itself. */
export type LeaseKeeper = keeper.LeaseKeeper;
/** @deprecated `replicatedLockSpace` of `@quorate/distributed-lock/replicated-log` keeps the leases itself. */
export type LeaseKeeperOptions = keeper.LeaseKeeperOptions;

/** @deprecated Use `replicatedLockSpace` of `@quorate/distributed-lock/replicated-log`. */
export const decodeLockCommand: typeof format.decodeLockCommand = format.decodeLockCommand;
/** @deprecated Use `replicatedLockSpace` of `@quorate/distributed-lock/replicated-log`. */
export const encodeLockCommand: typeof format.encodeLockCommand = format.encodeLockCommand;
/** @deprecated Use `replicatedLockSpace` of `@quorate/distributed-lock/replicated-log`. */
export const MAX_LEASE_MS: typeof format.MAX_LEASE_MS = format.MAX_LEASE_MS;

/** @deprecated Use `replicatedLockSpace` of `@quorate/distributed-lock/replicated-log`. */
export const claimKey: typeof table.claimKey = table.claimKey;

/** @deprecated Use `replicatedLockSpace` of `@quorate/distributed-lock/replicated-log`. */
export type Lapsed = format.Lapsed;
/** @deprecated Use `replicatedLockSpace` of `@quorate/distributed-lock/replicated-log`. */
export type LockCommand = format.LockCommand;

/** @deprecated Use `replicatedLockSpace` of `@quorate/distributed-lock/replicated-log`. */
export type LockListener = machine.LockListener;

/** @deprecated Use `replicatedLockSpace` of `@quorate/distributed-lock/replicated-log`. */
export type HandOver = table.HandOver;
/** @deprecated Use `replicatedLockSpace` of `@quorate/distributed-lock/replicated-log`. */
export type KeyState = table.KeyState;
/** @deprecated Use `replicatedLockSpace` of `@quorate/distributed-lock/replicated-log`. */
export type TableClaim = table.TableClaim;

/** @deprecated Use `@quorate/distributed-lock`. */
export type ClaimGrant = contract.ClaimGrant;
/** @deprecated Use `@quorate/distributed-lock`. */
export type ClaimId = contract.ClaimId;
/** @deprecated Use `@quorate/distributed-lock`. */
export type ClaimRequest = contract.ClaimRequest;
/** @deprecated Use `@quorate/distributed-lock`. */
export type ClaimResult = contract.ClaimResult;
/** @deprecated Use `@quorate/distributed-lock`. */
export type ConvertResult = contract.ConvertResult;
/** @deprecated Use `@quorate/distributed-lock`. */
export type LockMode = contract.LockMode;
/** @deprecated Use `@quorate/distributed-lock`. */
export type LockStatus = contract.LockStatus;
/** @deprecated Use `@quorate/distributed-lock`. */
export type ReleaseResult = contract.ReleaseResult;
/** @deprecated Use `@quorate/distributed-lock`. */
export type RenewResult = contract.RenewResult;
