/** Judges the answers to requests by a plain map of the keys, and by the rows that handlers wrote. It imports nothing of the product. */
import assert from 'node:assert/strict';

export interface Answer {
  readonly status: number;
  readonly cookies: readonly string[];
  readonly label: string | null;
  readonly body: string;
}

/** One request, and what became of it. */
export interface Attempt {
  /** The row that its handler writes. */
  readonly name: string;
  readonly scope: string;
  readonly key: string;
  /** The method, path and body. */
  readonly content: readonly [string, string, string];
  readonly keepHours: number;
  /** The answer of its handler. */
  readonly planned: Answer;
  readonly fault: string | undefined;
  /** Undefined after an error. */
  readonly answer: Answer | undefined;
  readonly isReplay: boolean;
}

const slotOf = ({ scope, key }: Attempt): string => `${String(scope.length)}:${scope}${key}`;

export class Oracle {
  readonly #owners = new Map<string, { readonly attempt: Attempt; hoursLeft: number }>();

  /**
   * Checks requests that ran side by side, given the rows that they have committed.
   * @param mayLockNeighbours whether the server's locks of one key can hold up another
   */
  judge(attempts: readonly Attempt[], rows: readonly string[], mayLockNeighbours: boolean): void {
    for (const name of rows) {
      const attempt = attempts.find((one) => one.name === name);
      assert.ok(attempt, `nobody sent ${name}`);
      assert.ok(!this.#owners.has(slotOf(attempt)), `${name} is the second effect of its key`);
      assert.ok(attempt.planned.status < 400, `the failure ${name} was committed`);
      assert.ok([undefined, 'after commit'].includes(attempt.fault), `${name} survived its crash`);
      this.#owners.set(slotOf(attempt), { attempt, hoursLeft: attempt.keepHours });
    }
    for (const attempt of attempts) {
      const beside = attempts.filter((one) => mayLockNeighbours || slotOf(one) === slotOf(attempt));
      this.#judgeAnswer(attempt, beside.length > 1, rows);
    }
  }

  #judgeAnswer(attempt: Attempt, hasRival: boolean, rows: readonly string[]): void {
    const { name, answer } = attempt;
    const owner = this.#owners.get(slotOf(attempt))?.attempt;
    const wasFree = owner === undefined || rows.includes(owner.name);
    if (answer === undefined) assert.ok(attempt.fault, `${name} failed for no reason`);
    else if (answer.status === 409)
      assert.ok(hasRival && wasFree, `${name} got 409 although nothing was running`);
    else if (answer.status === 422) {
      assert.ok(owner, `${name} got 422 for a new key`);
      assert.notDeepEqual(attempt.content, owner.content, `${name} got 422 for the same request`);
    } else if (answer.status >= 400) {
      assert.ok(wasFree, `${name} ran although its key was used`);
      assert.deepEqual(answer, attempt.planned, name);
    } else {
      assert.ok(owner, `${name} succeeded without an effect`);
      assert.deepEqual(attempt.content, owner.content, `${name} got the answer to another request`);
      assert.deepEqual(answer, owner.planned, `${name} got another answer than ${owner.name}`);
      assert.equal(attempt.isReplay, owner !== attempt, name);
    }
  }

  /** Lets time pass, and returns the number of keys that have expired. */
  age(hours: number): number {
    const before = this.#owners.size;
    for (const [slot, owner] of this.#owners) if ((owner.hoursLeft -= hours) < 0) this.#owners.delete(slot);
    return before - this.#owners.size;
  }

  /** The requests whose keys are stored. */
  get owners(): Attempt[] {
    return [...this.#owners.values()].map(({ attempt }) => attempt);
  }
}
