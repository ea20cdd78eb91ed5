// A group's lease is the last message of its subject, in a stream whose messages expire after `leaseMs`. So members with
// another `leaseMs` have it in another stream, and three rules keep them from receiving side by side:
//
// - A member that begins a lease writes it first, and gives it up again if another stream has one too.
// - Members of earlier releases read only their own stream, so the holder keeps a placeholder in each of the others.
// - One of those may still create a new stream and take the lease there. The holder then gives way at its next renewal.
import type { LeaseRecord } from '@quorate/brokers';
import type { Runtime } from '@quorate/runtime';
import { type Loop, renewalSchedule, startLoop } from '@quorate/runtime/internal';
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
  readonly runtime: Runtime;
  readonly failed: (error: unknown) => void;
}

/** The last message of the group in a stream. */
interface Last {
  readonly stream: string;
  readonly text: string;
  readonly seq: number;
}

/** Stands for a lease in another stream. */
const PLACEHOLDER = 'held-elsewhere';
const LENGTH = /\d+$/;

const isFree = ({ text }: Last): boolean => text === '' || text === PLACEHOLDER;
/** Earlier releases write a bare token. */
const isToken = (last: Last): boolean => !isFree(last) && !last.text.includes(':');

/** The record of a group's lease. */
export function natsLease({ client, admin, stream, subjectIn, runtime, failed }: Place): LeaseRecord {
  let own: Last = { stream, text: '', seq: 0 };
  let heldUntilMs = -Infinity;
  /** The loops that renew placeholders, by stream. */
  const keepers = new Map<string, Loop>();

  async function lastIn(name: string): Promise<Last> {
    const message = await storedMessage(await admin(), name, { last_by_subj: subjectIn(name) });
    return { stream: name, text: Buffer.from(message?.data ?? []).toString(), seq: message?.seq ?? 0 };
  }

  async function inOtherStreams(): Promise<Last[]> {
    const names: string[] = [];
    for await (const name of (await admin()).streams.names?.(subjectIn('*')) ?? [])
      if (name !== stream && name.replace(LENGTH, '') === stream.replace(LENGTH, '')) names.push(name);
    return Promise.all(names.map(lastIn));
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

  /** Renews a placeholder at the pace of its stream, for as long as the lease lasts. */
  function keepPlaceholder(name: string): void {
    if (keepers.has(name)) return;
    const schedule = renewalSchedule(Number(LENGTH.exec(name)?.[0]));
    const loop = startLoop({
      ...schedule,
      runtime,
      what: 'keeping members with another leaseMs on standby',
      keepAlive: false,
      report: failed,
      async turn() {
        if (runtime.monotonic() >= heldUntilMs) dropKeeper(name);
        else {
          const last = await lastIn(name);
          if (isFree(last) && keepers.get(name) === loop) await replace(last, PLACEHOLDER);
        }
        return schedule.firstDelayMs;
      },
    });
    keepers.set(name, loop);
  }

  function dropKeeper(name: string): void {
    void keepers.get(name)?.stop(Infinity);
    keepers.delete(name);
  }

  async function giveUp(others: readonly Last[]): Promise<void> {
    heldUntilMs = -Infinity;
    for (const name of [...keepers.keys()]) dropKeeper(name);
    await Promise.all(others.filter(({ text }) => text === PLACEHOLDER).map((last) => replace(last, '')));
  }

  return {
    async read() {
      own = await lastIn(stream);
      if (!isFree(own)) return own.text;
      return (await inOtherStreams()).every(isFree) ? '' : 'elsewhere';
    },
    async swap(expected, next, forMs) {
      const isNew = isFree(own);
      const sentAtMs = runtime.monotonic();
      const written = expected === (isNew ? '' : own.text) ? await replace(own, next) : undefined;
      if (written === undefined) return false;
      own = written;
      const others = await inOtherStreams();
      if (next === '') return giveUp(others).then(() => true);
      const isAlone = isNew ? others.every(isFree) : !others.some(isToken);
      const empty = isAlone ? others.filter((last) => isFree(last) && (isNew || last.text === '')) : [];
      const placed = await Promise.all(empty.map((last) => replace(last, PLACEHOLDER)));
      if (!isAlone || (isNew && placed.includes(undefined))) {
        await replace(written, '');
        await giveUp([]);
        return false;
      }
      heldUntilMs = sentAtMs + forMs;
      for (const last of others) keepPlaceholder(last.stream);
      return true;
    },
  };
}
