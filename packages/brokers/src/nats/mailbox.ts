// The mailboxes of members are consumers of a stream that drops each text once it is delivered. The client of JetStream has
// no plain subscriptions, and a consumer of NATS 2.9 has one filter, so a member has two: the team's and its own.
import type { Mailbox } from '@quorate/brokers';
import { onAbort, randomId, type Runtime } from '@quorate/runtime';
import { type JetStream, type JetStreamAdmin, NANOSECONDS, stopFetch } from './client.js';
import { throwWithAdvice } from './limits.js';
import { ensureConsumer, removeConsumer } from './streams.js';

interface Place {
  readonly client: JetStream;
  readonly admin: JetStreamAdmin;
  readonly stream: string;
  readonly runtime: Runtime;
  readonly leaseMs: number;
  /** The time for the confirmation of a text, in milliseconds. */
  readonly timeout: number;
}

/** The settings of the stream. */
export const MAILBOX_STREAM: object = { retention: 'interest', max_age: 60_000 * NANOSECONDS };
/**
 * A fetch passes on each text as it comes. At two announcements a second it ends by their number, and not by its time: NATS 2.9
 * drops a request without a word if a message comes just as it expires.
 */
const FETCH = { max_messages: 50, expires: 30_000, idle_heartbeat: 2_500 };

/** Opens the mailbox of a member. After a fetch has failed, sending fails too. */
export async function openMailbox(
  { client, admin, stream, runtime, leaseMs, timeout }: Place,
  team: string,
  member: string,
  receive: (text: string) => void,
): Promise<Mailbox> {
  const subjectOf = (name = 'all'): string => `${stream}.${team}.${name}`;
  const ended = new AbortController();

  async function listen(subject: string): Promise<string> {
    const name = `member-${randomId(runtime)}`;
    await ensureConsumer(admin, stream, name, {
      filter_subject: subject,
      deliver_policy: 'new',
      ack_policy: 'none',
      mem_storage: true,
      // The server deletes those of a member that has crashed.
      inactive_threshold: (leaseMs + FETCH.expires) * NANOSECONDS,
    });
    const consumer = await client.consumers.get(stream, name);
    const read = async (): Promise<void> => {
      while (!ended.signal.aborted) {
        const messages = await consumer.fetch(FETCH);
        const ignore = onAbort(ended.signal, () => {
          stopFetch(messages);
        });
        for await (const { data } of messages) receive(Buffer.from(data).toString());
        ignore();
      }
    };
    read().catch((error: unknown) => {
      ended.abort(error);
    });
    return name;
  }

  const names = await Promise.all([subjectOf(), subjectOf(member)].map(listen)).catch((error: unknown) => {
    ended.abort(error);
    throw error;
  });
  return {
    async send(to, text) {
      ended.signal.throwIfAborted();
      await client.publish(subjectOf(to), text, { timeout }).catch(throwWithAdvice);
    },
    async close() {
      ended.abort();
      await Promise.all(names.map((name) => removeConsumer(admin, stream, name)));
    },
  };
}
