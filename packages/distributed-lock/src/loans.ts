/** Leases that are lent to running code; see `Locks.lend`. */
import { AsyncLocalStorage } from 'node:async_hooks';
import type { Lease } from './lease.js';
import { type AcquireOptions, checkAcquireNames } from './options.js';
import type { Work } from './using.js';

interface Loan {
  readonly lease: Lease;
  /** The calls of `using` that run under the lease. */
  readonly uses: Set<Promise<unknown>>;
}

/** The loans of one `Locks`. */
export class Loans {
  /** The loan that the calling code belongs to. */
  readonly #current = new AsyncLocalStorage<Loan>();
  readonly #open = new Set<Loan>();

  async lend<T>(lease: Lease, work: () => T | PromiseLike<T>): Promise<T> {
    const loan: Loan = { lease, uses: new Set() };
    this.#open.add(loan);
    try {
      return await this.#current.run(loan, work);
    } finally {
      // The work may have left calls under the lock that it did not wait for.
      while (loan.uses.size > 0) await Promise.allSettled(loan.uses);
      this.#open.delete(loan);
    }
  }

  /** The lease that the calling code has borrowed, if it has this key. */
  borrow(key: string, options: AcquireOptions): Promise<Lease> | undefined {
    const loan = this.#loanOf(key);
    if (loan === undefined) return undefined;
    return Promise.try(checkAcquireNames, options).then(() => withoutRelease(loan.lease));
  }

  /** Runs `work` under the lease that the calling code has borrowed, if it has this key. */
  use<T>(key: string, work: Work<Lease, T>, options?: AcquireOptions): Promise<T> | undefined {
    const loan = this.#loanOf(key);
    if (loan === undefined) return undefined;
    checkAcquireNames(options);
    const done = Promise.resolve(withoutRelease(loan.lease)).then((lease) => work(lease.signal, lease));
    loan.uses.add(done);
    return done.finally(() => loan.uses.delete(done));
  }

  /** Makes `lend` wait for `run`, if the calling code has borrowed one of these keys. */
  keepDuring<T>(keys: readonly string[], run: () => Promise<T>): Promise<T> {
    const lent = keys.find((key) => this.#loanOf(key) !== undefined);
    return (lent === undefined ? undefined : this.use(lent, run)) ?? run();
  }

  #loanOf(key: string): Loan | undefined {
    const loan = this.#current.getStore();
    return loan?.lease.key === key && this.#open.has(loan) && loan.lease.held ? loan : undefined;
  }
}

/** The same lease in a form that cannot release it. */
function withoutRelease(lease: Lease): Lease {
  const overrides = {
    release: () => Promise.resolve(lease.held ? 'released' : 'lost'),
    [Symbol.asyncDispose]: () => Promise.resolve(),
  };
  const get = (target: Lease, name: string | symbol): unknown => {
    const member: unknown = Reflect.get(Object.hasOwn(overrides, name) ? overrides : target, name);
    return typeof member === 'function' ? member.bind(target) : member;
  };
  return new Proxy(lease, { get });
}
