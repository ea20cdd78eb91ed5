import type { LeaseRecord } from '@quorate/outbox-and-event-sync';

/** The surroundings of a group's lease in JetStream. */
interface Place {
  readonly client: {
    publish(
      subject: string,
      payload: string,
      options: { expect: { lastSubjectSequence: number } },
    ): Promise<unknown>;
  };
  readonly admin: () => Promise<{
    readonly streams: {
      names?(subject: string): AsyncIterable<string>;
      getMessage(
        stream: string,
        query: { last_by_subj: string },
      ): Promise<{ readonly seq: number; readonly data: Uint8Array } | null>;
    };
  }>;
  /** The stream of leases. Its name ends with their length, which is the age at which its messages expire. */
  readonly stream: string;
  readonly subjectIn: (stream: string) => string;
}

/**
 * A group's lease as the last message of its subject. Members with another `leaseMs` have it in another stream, so whoever
 * begins a lease writes it first, and gives it up again if one of those has one too.
 */
export function natsLease({ client, admin, stream, subjectIn }: Place): LeaseRecord {
  let last = { text: '', seq: 0 };

  async function lastIn(name: string): Promise<typeof last> {
    const { streams } = await admin();
    const message = await streams
      .getMessage(name, { last_by_subj: subjectIn(name) })
      .catch((error: unknown) => {
        if (String(error).includes('no message found')) return null;
        throw error;
      });
    return { text: Buffer.from(message?.data ?? []).toString(), seq: message?.seq ?? 0 };
  }

  async function isHeldElsewhere(): Promise<boolean> {
    const family = stream.replace(/\d+$/, '');
    for await (const name of (await admin()).streams.names?.(subjectIn('*')) ?? [])
      if (name !== stream && name.replace(/\d+$/, '') === family && (await lastIn(name)).text !== '')
        return true;
    return false;
  }

  async function write(text: string, after: number): Promise<number | undefined> {
    try {
      const answer = await client.publish(subjectIn(stream), text, {
        expect: { lastSubjectSequence: after },
      });
      return (answer as { readonly seq: number }).seq;
    } catch (error) {
      if (String(error).includes('wrong last sequence')) return undefined;
      throw error;
    }
  }

  return {
    async read() {
      const { text } = (last = await lastIn(stream));
      return text === '' && (await isHeldElsewhere()) ? 'elsewhere' : text;
    },
    async swap(expected, next) {
      const seq = expected === last.text ? await write(next, last.seq) : undefined;
      if (seq === undefined) return false;
      if (expected !== '' || !(await isHeldElsewhere())) return true;
      await write('', seq);
      return false;
    },
  };
}
