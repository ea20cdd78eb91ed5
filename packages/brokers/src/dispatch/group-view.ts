// The partitioned members of a group that have the same topics. Each has a mailbox on the broker, and tells all others
// twice a second that it is there.
import { hash } from 'node:crypto';
import {
  abortable,
  deferred,
  describeError,
  type Health,
  numberOption,
  type Runtime,
} from '@quorate/runtime';
import { type Loop, startLoop } from '@quorate/runtime/internal';
import type { ConsumeRequest, Mailbox, Mailboxes } from '../contract.js';
import { BrokerError } from '../errors.js';
import type { LinkHeader } from './link.js';

/** A member's announcement of itself. */
export interface Presence {
  readonly from: string;
  readonly leaseMs: number;
  readonly state: 'worker' | 'dispatcher' | 'gone';
}

/** A member, with the time of its latest announcement. */
export interface KnownMember extends Presence {
  readonly heardAtMs: number;
}

/** The callbacks of the member that a {@link GroupView} serves. */
export interface GroupEvents {
  /** Called before each announcement. Returns the member's role. */
  readonly beat: () => Presence['state'];
  readonly present: (member: KnownMember) => void;
  readonly receive: (header: LinkHeader, part: string) => void;
}

/** The longest time between two announcements. */
const BEAT_MS = 500;
/** Parts of at most 30 kB, which every server is taken to accept. */
const PART_CHARACTERS = 10_000;
/** Opening a mailbox takes several requests, each with a deadline of the driver. */
const OPEN_MS = 120_000;

/** One member's view of the members that share its topics, and its connection to them. */
export class GroupView {
  readonly id: string;
  readonly maxCharacters: number;
  readonly members = new Map<string, KnownMember>();
  /** The time by which every live member has announced itself. */
  completeAtMs = Infinity;
  readonly #opened = deferred();
  readonly #beats: Loop;
  readonly #keeper: Loop;
  #mailbox: Mailbox | undefined;
  #oldClosed = Promise.resolve();
  #hasOpened = false;
  #failure: { readonly error: unknown } | undefined;
  #echoAtMs = 0;

  constructor(
    readonly mailboxes: Mailboxes,
    readonly request: ConsumeRequest,
    readonly runtime: Runtime,
    readonly events: GroupEvents,
    { id, maxBytes }: { readonly id: string; readonly maxBytes: number },
  ) {
    this.id = id;
    this.maxCharacters = Math.min(PART_CHARACTERS, Math.floor(maxBytes / 4));
    const beatMs = Math.min(BEAT_MS, mailboxes.leaseMs / 4);
    const loop = {
      runtime,
      turnTimeoutMs: OPEN_MS,
      report: (cause: unknown, what: string): void => {
        if (!this.#hasOpened) this.#opened.reject(cause);
        else
          request.failed(
            new BrokerError('BROKER_UNAVAILABLE', `${what}: ${describeError(cause)}`, { cause }),
          );
      },
    };
    this.#beats = startLoop({
      ...loop,
      what: 'announcing the member',
      turn: () => {
        void this.#announce(events.beat());
        return Promise.resolve(beatMs);
      },
    });
    this.#keeper = startLoop({
      ...loop,
      what: 'reaching the other members',
      turn: ({ signal }) => this.#keepMailbox(signal).then(() => beatMs),
    });
  }

  /** Resolves once the mailbox is open, and rejects when the first attempt fails. */
  start(): Promise<void> {
    return this.#opened.promise;
  }

  health(): Health {
    return this.#keeper.health();
  }

  /** Opens the mailbox, and replaces one that has failed or no longer brings this member's own announcements. */
  async #keepMailbox(signal: AbortSignal): Promise<void> {
    const { mailboxes, runtime, request } = this;
    const old = this.#mailbox;
    if (old !== undefined) {
      if (this.#failure === undefined && runtime.monotonic() - this.#echoAtMs < mailboxes.leaseMs) return;
      this.#mailbox = undefined;
      this.#oldClosed = old.close().catch(() => undefined);
      throw this.#failure === undefined ? new Error('the mailbox is silent') : this.#failure.error;
    }
    // A server that is short of memory reads nothing, and must not get more and more connections.
    await abortable(this.#oldClosed, signal);
    const name = hash('sha256', JSON.stringify(['team-1', request.group, request.topics.toSorted()])).slice(
      0,
      24,
    );
    const mailbox = await mailboxes.open(name, this.id, (text) => {
      this.#echoAtMs = this.#receive(text) === this.id ? runtime.monotonic() : this.#echoAtMs;
    });
    if (signal.aborted) return mailbox.close();
    this.#mailbox = mailbox;
    this.#failure = undefined;
    this.#echoAtMs = runtime.monotonic();
    this.completeAtMs = this.#echoAtMs + 2 * BEAT_MS;
    this.#hasOpened = true;
    this.#opened.resolve();
    this.#beats.wake();
  }

  /** Sends a text to a member. It may be lost, unless that is this one. */
  readonly send = (member: string, text: string): void => {
    if (member === this.id) queueMicrotask(() => this.#receive(text));
    else void this.#post(member, text);
  };

  async #post(member: string | undefined, text: string): Promise<void> {
    const mailbox = this.#mailbox;
    try {
      await mailbox?.send(member, text);
    } catch (error) {
      if (mailbox === this.#mailbox) this.#failure ??= { error };
    }
  }

  #announce(state: Presence['state']): Promise<void> {
    const presence: Presence = { from: this.id, leaseMs: this.mailboxes.leaseMs, state };
    const text = `${JSON.stringify(presence)}\n`;
    const nowMs = this.runtime.monotonic();
    for (const { from, heardAtMs, leaseMs } of this.members.values())
      if (nowMs - heardAtMs >= leaseMs) this.members.delete(from);
    this.send(this.id, text);
    return this.#post(undefined, text);
  }

  /** Passes a text on, and returns its sender. Never throws. */
  #receive(text: string): string | undefined {
    try {
      const end = text.indexOf('\n');
      const header = JSON.parse(text.slice(0, end)) as LinkHeader | Presence;
      if ('link' in header) this.events.receive(header, text.slice(end + 1));
      else {
        numberOption('leaseMs', header.leaseMs, { min: 1 });
        const member = { ...header, heardAtMs: this.runtime.monotonic() };
        if (member.state === 'gone') this.members.delete(member.from);
        else this.members.set(member.from, member);
        this.events.present(member);
      }
      return header.from;
    } catch (cause) {
      this.request.failed(
        new BrokerError('MALFORMED_MESSAGE', "a text in the member's mailbox is not from a member", {
          cause,
        }),
      );
      return undefined;
    }
  }

  /** Says goodbye, after all that was sent before. */
  async close(): Promise<void> {
    await this.#beats.stop(0);
    await this.#keeper.stop(0);
    await this.#announce('gone');
    await this.#mailbox?.close();
    this.#mailbox = undefined;
  }
}
