// A group's notes on crashes are the last message of its subject, in a stream that is made when the first note is written.
import type { CrashRecord } from '@quorate/brokers';
import type { JetStream, JetStreamAdmin } from './client.js';
import { throwWithAdvice } from './limits.js';
import { isMissingStream, storedMessage } from './streams.js';

/** The place of a group's notes in JetStream. */
interface Place {
  readonly client: Pick<JetStream, 'publish'>;
  readonly admin: () => Promise<JetStreamAdmin>;
  readonly createStream: () => Promise<unknown>;
  readonly stream: string;
  readonly subject: string;
}

/** The record of a group's notes. */
export function natsNotes({ client, admin, createStream, stream, subject }: Place): CrashRecord {
  let last = { text: '', seq: 0 };
  return {
    async read() {
      const message = await storedMessage(await admin(), stream, { last_by_subj: subject }).catch(
        (error: unknown) => {
          if (isMissingStream(error)) return null;
          throw error;
        },
      );
      last = { text: Buffer.from(message?.data ?? []).toString(), seq: message?.seq ?? 0 };
      return last.text;
    },
    async swap(expected, next) {
      if (expected !== last.text) return false;
      if (last.seq === 0) await createStream();
      try {
        await client.publish(subject, next, { expect: { lastSubjectSequence: last.seq } });
        return true;
      } catch (error) {
        if (String(error).includes('wrong last sequence')) return false;
        return throwWithAdvice(error);
      }
    },
  };
}
