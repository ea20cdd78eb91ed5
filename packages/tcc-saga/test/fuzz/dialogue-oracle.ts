// Compares what the callers of a cart were told with what the cart did. It knows nothing of the engine, nor the cart's rules.

/** An accepted item has the new total, and its own cost. `none` is any error but a refusal. */
export type Answer = { readonly total: number; readonly cost: number } | 'refused' | 'none';

/** All that was observed of one cart. */
export interface Dialogue {
  /** For each item: its price, and the answers to the request and its repeats. */
  readonly items: readonly { readonly price: number; readonly answers: readonly Answer[] }[];
  /** The positions of the items that are reserved at the end. */
  readonly reserved: ReadonlySet<number>;
  /** The items whose reservation first returned after a call of `cancel` had resolved. */
  readonly reservedAfterCancel: ReadonlySet<number>;
  readonly charges: ReadonlySet<number>;
  readonly isCancelled: boolean;
  readonly status: string;
}

/** Returns what is wrong, if anything. */
export function judgeDialogue(dialogue: Dialogue): string | undefined {
  const { items, reserved, reservedAfterCancel, charges, isCancelled, status } = dialogue;
  const isCompleted = status === 'completed';
  if (!isCompleted && !isCancelled) return `it is ${status} for no reason`;
  const accepted: Extract<Answer, object>[] = [];
  for (const [at, { price, answers }] of items.entries()) {
    const [answer = 'none', item] = [answers[0], `item ${String(at)}`];
    if (new Set(answers.map((one) => JSON.stringify(one))).size > 1)
      return `${item} got ${JSON.stringify(answers)}`;
    if (answer === 'none' && isCompleted) return `${item} got no answer`;
    if (typeof answer === 'string') {
      if (reserved.has(at)) return `${item} got ${answer}, and is reserved`;
      continue;
    }
    if (reservedAfterCancel.has(at)) return `${item} was accepted after the cancellation`;
    if (answer.cost < price) return `${item} got the reply to another item`;
    if (isCompleted && !reserved.has(at)) return `${item} was accepted, and is not reserved`;
    accepted.push(answer);
  }
  let told = 0;
  for (const { total, cost } of accepted.sort((a, b) => a.total - b.total)) {
    if (total !== told + cost)
      return `${String(told)} and ${String(cost)} were told to make ${String(total)}`;
    told = total;
  }
  if ([...charges].join() === (isCompleted ? String(told) : '')) return undefined;
  return `it is ${status}; the customer was told ${String(told)}, and charged ${[...charges].join() || 'nothing'}`;
}
