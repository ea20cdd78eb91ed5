// A group's notes on crashes are the message with the highest version in a queue of their own. All its messages are of one
// message group, so a member that has received them has them alone, until it gives them back or its lease ends.
import { BrokerError, type CrashRecord } from '@quorate/brokers';
import { randomId } from '@quorate/runtime';
import { fieldsOf } from './messages.js';
import { type Receipt, Receipts } from './receipts.js';
import { BATCH_ENTRIES } from './requests.js';
import type { Queue, Topology } from './topology.js';

/** A member that dies while it has the notes keeps the others waiting, so its lease is short. */
const LEASE_MS = 4_000;
const WAIT_MS = 1_000;
/** Enough to outlast the lease of a member that died. */
const POLLS = 10;

interface Version {
  readonly version: number;
  readonly text: string;
}

/** The record of a group's notes. Its calls must not overlap. */
export class SqsNotes implements CrashRecord {
  #queue: Queue | undefined;

  constructor(
    readonly topology: Topology,
    /** The name of the notes, from which that of their queue is made. */
    readonly name: string,
  ) {}

  read(): Promise<string> {
    return this.#change(() => undefined);
  }

  async swap(expected: string, next: string): Promise<boolean> {
    return (await this.#change((text) => (text === expected ? next : undefined))) === expected;
  }

  /** Returns the stored text, and replaces it if `change` gives another. */
  async #change(change: (text: string) => string | undefined): Promise<string> {
    const { topology, name } = this;
    const { sqs, requests } = topology;
    const queue = (this.#queue ??= (await topology.findQueue(name)) ?? (await topology.createQueue(name)));
    const receipts = new Receipts(queue, { sqs, requests, leaseMs: LEASE_MS, failed: () => undefined });
    try {
      const newest = await this.#take(receipts);
      const { version, text } = versionOf(newest);
      const next = change(text);
      if (next !== undefined) {
        await this.#put(queue, { version: version + 1, text: next });
        await newest.remove();
      }
      return text;
    } catch (error) {
      this.#queue = undefined;
      throw error;
    } finally {
      await receipts.giveBack();
    }
  }

  /** Receives the newest version, and deletes the others. */
  async #take(receipts: Receipts): Promise<Receipt> {
    for (let poll = 0; poll < POLLS; poll++) {
      const all = await receipts.receive(BATCH_ENTRIES, WAIT_MS);
      const [newest, ...older] = all.sort((a, b) => versionOf(b).version - versionOf(a).version);
      await Promise.all(older.map(({ remove }) => remove()));
      if (newest !== undefined) return newest;
      // The queue is new, or another member has the notes. Then this message waits behind them, and loses against them.
      if (poll === 0) await this.#put(receipts.queue, { version: 0, text: '' });
    }
    throw new BrokerError('BROKER_UNAVAILABLE', `other members keep the message of ${receipts.queue.name}`);
  }

  #put(queue: Queue, version: Version): Promise<void> {
    const MessageDeduplicationId = randomId(this.topology.requests.runtime);
    return this.topology.sendTo(queue, {
      body: JSON.stringify(version),
      MessageGroupId: 'notes',
      MessageDeduplicationId,
    });
  }
}

function versionOf({ message }: Receipt): Version {
  const { version, text } = fieldsOf(message.Body ?? '');
  return typeof version === 'number' && typeof text === 'string'
    ? { version, text }
    : { version: 0, text: '' };
}
