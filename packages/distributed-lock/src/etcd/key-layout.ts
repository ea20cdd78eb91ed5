/** How claims lie in etcd: `PREFIX/LOCK/OWNER` holds the claim's mode, its permits and their total. */
import type { ClaimId, ClaimRequest, LockMode } from '@quorate/distributed-lock';
import type { IKeyValue, IRangeRequest } from 'etcd3';
import type { QueuedClaim } from '../core/etcd-queue.js';

const MODES: readonly LockMode[] = ['exclusive', 'shared', 'permits'];

/** The value of a claim's key. */
export function claimValue({ mode, permits, total }: ClaimRequest): Buffer {
  return Buffer.from([MODES.indexOf(mode), permits, total].join(' '));
}

/** The keys under one prefix. */
export class KeyLayout {
  readonly #prefix: string;

  constructor(prefix: string) {
    this.#prefix = prefix;
  }

  claimsOf(key: string, kvs: readonly IKeyValue[] | undefined): readonly QueuedClaim[] {
    const start = this.queueName(key).length;
    return (kvs ?? []).map((kv) => {
      const [mode = 0, permits = 1, total = 1] = kv.value.toString().split(' ').map(Number);
      return {
        owner: kv.key.toString().slice(start),
        mode: MODES[mode] ?? 'exclusive',
        permits,
        total,
        revision: Number(kv.create_revision),
      };
    });
  }

  queueName(key: string): string {
    return `${this.#prefix}${encodeURIComponent(key)}/`;
  }

  keyOf({ key, owner }: ClaimId): string {
    return this.queueName(key) + owner;
  }

  queueOf(key: string): IRangeRequest & { readonly key: Buffer; readonly range_end: Buffer } {
    const name = this.queueName(key);
    return {
      key: Buffer.from(name),
      // The byte after the slash.
      range_end: Buffer.from(`${name.slice(0, -1)}0`),
      sort_order: 'Ascend',
      sort_target: 'Create',
    };
  }
}
