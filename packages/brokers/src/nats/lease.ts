// A group's lease is the last message of its subject, in a stream whose messages expire after `leaseMs`. So members with
// another `leaseMs` have it in another stream. To keep them from receiving side by side, a member that begins a lease writes it
// first, and gives it up again if another stream has one too.
import type { LeaseRecord } from '@quorate/brokers';
import type { JetStream, JetStreamAdmin } from './client.js';
import { throwWithAdvice } from './limits.js';
import { storedMessage } from './streams.js';

/** The surroundings of a group's lease in JetStream. */
interface Place {
  readonly client: Pick<JetStream, 'publish'>;
  readonly admin: () => Promise<JetStreamAdmin>;
  /** The stream of leases. Its name ends with their length, which is the age at which its messages expire. */
  readonly stream: string;
  readonly subjectIn: (stream: string) => string;
}

/** The last message of the group in a stream. */
interface Last {
  readonly stream: string;
  readonly text: string;
  readonly seq: number;
}

/** A holder of 1.6.0 writes this into the other streams. It is no lease. */
const PLACEHOLDER = 'held-elsewhere';
const LENGTH = /\d+$/;

const isFree = ({ text }: Last): boolean => text === '' || text === PLACEHOLDER;

/** The record of a group's lease. */
export function natsLease({ client, admin, stream, subjectIn }: Place): LeaseRecord {
  let own: Last = { stream, text: '', seq: 0 };

  async function lastIn(name: string): Promise<Last> {
    const message = await storedMessage(await admin(), name, { last_by_subj: subjectIn(name) });
    return { stream: name, text: Buffer.from(message?.data ?? []).toString(), seq: message?.seq ?? 0 };
  }

  async function isFreeElsewhere(): Promise<boolean> {
    const names: string[] = [];
    for await (const name of (await admin()).streams.names?.(subjectIn('*')) ?? [])
      if (name !== stream && name.replace(LENGTH, '') === stream.replace(LENGTH, '')) names.push(name);
    return (await Promise.all(names.map(lastIn))).every(isFree);
  }

  /** Returns the new message, or nothing if another was written since. */
  async function replace(last: Last, text: string): Promise<Last | undefined> {
    try {
      const options = { expect: { lastSubjectSequence: last.seq } };
      const { seq } = (await client.publish(subjectIn(last.stream), text, options)) as { seq: number };
      return { ...last, text, seq };
    } catch (error) {
      if (String(error).includes('wrong last sequence')) return undefined;
      return throwWithAdvice(error);
    }
  }

  return {
    async read() {
      own = await lastIn(stream);
      // Also if this stream has a lease: the member that began it may have failed before it could give it up.
      if (!(await isFreeElsewhere())) return 'elsewhere';
      return isFree(own) ? '' : own.text;
    },
    async swap(expected, next) {
      const isNew = isFree(own);
      const written = expected === (isNew ? '' : own.text) ? await replace(own, next) : undefined;
      if (written === undefined) return false;
      own = written;
      if (!isNew || next === '' || (await isFreeElsewhere())) return true;
      await replace(written, '');
      return false;
    },
  };
}
