// SQS cannot show a message without receiving it. A listing holds all that it has seen, and gives the rest back at its end.
import type { WaitingRecord } from '@quorate/brokers';
import { fromBody } from './messages.js';
import type { Receipt, Receipts } from './receipts.js';
import { BATCH_ENTRIES } from './requests.js';

/** A page is sorted by age, since SQS keeps no order between message groups. */
const PAGE = { messages: 1_000, characters: 2 ** 25 } as const;
/** Only a long poll that comes back empty shows that a queue has no more. */
const WAIT_MS = 1_000;
/** While messages keep coming, no poll is empty. SQS may answer a poll from a part of the queue, so one with only new ones proves nothing. */
const POLLS_OF_NEW_ONES = 5;

/** The messages of a topic in a queue. One that was removed and has come back is not shown again. */
export async function* waitingIn(receipts: Receipts, topic: string): AsyncGenerator<WaitingRecord> {
  const removed = new Set<string>();
  const begunAtMs = receipts.options.requests.runtime.now();
  let pollsOfNewOnes = 0;
  try {
    for (let isLast = false; !isLast;) {
      const page: Receipt[] = [];
      for (let characters = 0; !isLast && page.length < PAGE.messages && characters < PAGE.characters;) {
        const more = await receipts.receive(BATCH_ENTRIES, WAIT_MS);
        for (const { message } of more) characters += message.Body?.length ?? 0;
        page.push(...more);
        const hasOnlyNewOnes = more.length < BATCH_ENTRIES && more.every((one) => sentAt(one) > begunAtMs);
        pollsOfNewOnes = hasOnlyNewOnes ? pollsOfNewOnes + 1 : 0;
        isLast = more.length === 0 || pollsOfNewOnes >= POLLS_OF_NEW_ONES;
      }
      const removedBefore = new Set(removed);
      for (const { message, signal, remove } of page.sort((a, b) => sentAt(a) - sentAt(b))) {
        // A lost message would come a second time.
        receipts.checkLeases();
        signal.throwIfAborted();
        const { record } = fromBody(message.Body ?? '', topic);
        const name = JSON.stringify([
          record.id,
          record.headers['dead-letter-topic'],
          record.headers['dead-letter-group'],
        ]);
        if (record.topic !== topic || removedBefore.has(name)) continue;
        yield { record, remove: () => remove().then(() => void removed.add(name)) };
      }
    }
  } finally {
    await receipts.giveBack();
  }
}

function sentAt({ message }: Receipt): number {
  return Number(message.Attributes?.SentTimestamp ?? 0);
}
