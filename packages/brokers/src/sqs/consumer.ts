import { BrokerError, type ConsumeRequest, type DriverConsumer } from '@quorate/brokers';
import { abortable, errorCode, type Health } from '@quorate/runtime';
import { type Loop, settleWithin, startLoop, type Turn, worstHealth } from '@quorate/runtime/internal';
import { fromBody } from './messages.js';
import { type Receipt, Receipts } from './receipts.js';
import { BATCH_ENTRIES, ifFound } from './requests.js';
import type { Queue, Topology } from './topology.js';

/** The times of a member, each a number of whole seconds, in milliseconds. */
export interface SqsTimes {
  readonly leaseMs: number;
  readonly longPollMs: number;
}

/** Receiving may wait for room for any time, and each request has a deadline of its own. */
const NO_DEADLINE_MS = 2 ** 40;
/** A close waits this long for the last poll: the default wait, and the way back. */
const LAST_POLL_MS = 1_500;

/** A member of a group. SQS gives a message group to one receiver at a time, so members need not know each other. */
export class SqsConsumer implements DriverConsumer {
  readonly #receipts: Receipts;
  readonly #abandon = new AbortController();
  #loops: readonly Loop[] = [];
  /** The poll in flight. Aborting it would not end it on the server, which could then hide messages for a lease. */
  #poll: Promise<unknown> = Promise.resolve();
  /** The topics that were found missing, and are not declared again yet. */
  #gone: readonly string[] = [];

  constructor(
    readonly topology: Topology,
    queue: Queue,
    readonly request: ConsumeRequest,
    readonly times: SqsTimes,
  ) {
    const { sqs, requests } = topology;
    this.#receipts = new Receipts(queue, { sqs, requests, leaseMs: times.leaseMs, failed: request.failed });
  }

  /** Resolves once SQS has answered a first receive. */
  async start(): Promise<this> {
    const { request, times } = this;
    try {
      this.#deliver(await this.#receipts.receive(Math.min(BATCH_ENTRIES, await request.room()), 0));
    } catch (error) {
      await this.#receipts.giveBack();
      throw error;
    }
    const { runtime } = this.topology.requests;
    const common = { runtime, turnTimeoutMs: NO_DEADLINE_MS, report: request.failed };
    const checkMs = 2 * times.leaseMs;
    this.#loops = [
      startLoop({ ...common, what: 'receiving', turn: (turn) => this.#receive(turn) }),
      startLoop({
        ...common,
        what: 'checking the subscriptions',
        firstDelayMs: checkMs,
        backoff: { minMs: 1_000, maxMs: Math.max(1_000, times.leaseMs / 3) },
        turn: ({ stopping }) => abortable(this.#check(), stopping).then(() => checkMs),
      }),
    ];
    return this;
  }

  async #receive({ stopping }: Turn): Promise<number> {
    const room = await abortable(this.request.room(), stopping);
    const poll = ifFound(
      this.#receipts.receive(Math.min(BATCH_ENTRIES, room), this.times.longPollMs, this.#abandon.signal),
    );
    this.#poll = poll;
    const receipts = await abortable(poll, stopping);
    if (receipts === undefined) {
      this.#loops[1]?.wake();
      throw new BrokerError('BROKER_UNAVAILABLE', `queue ${this.#receipts.queue.name} does not exist`);
    }
    if (!stopping.aborted) this.#deliver(receipts);
    return 0;
  }

  #deliver(receipts: readonly Receipt[]): void {
    const [topic = ''] = this.request.topics;
    for (const { message, signal, remove } of receipts)
      this.request.deliver({
        ...fromBody(message.Body ?? '', topic),
        signal,
        redelivered: Number(message.Attributes?.ApproximateReceiveCount) > 1,
        acknowledge: remove,
      });
  }

  /** A queue whose subscription was deleted only looks idle. Fails once if the group is gone, and then declares it again. */
  async #check(): Promise<void> {
    const { topics, group } = this.request;
    if (this.#gone.length === 0) {
      this.#gone = await this.topology.missing(topics, group).catch((error: unknown) => {
        // Receiving tells of a service that cannot be reached.
        if (errorCode(error) === 'BROKER_UNAVAILABLE') return [];
        throw error;
      });
      if (this.#gone.length === 0) return;
      throw new BrokerError(
        'GROUP_REMOVED',
        `the queue of group ${JSON.stringify(group)} or its subscription to ${JSON.stringify(this.#gone)} was deleted, and ` +
          'this member declares it again; publish again what it has missed, or stop its members to retire it',
      );
    }
    await this.topology.declare(topics, group);
    this.#gone = [];
  }

  readonly health = (): Health =>
    worstHealth(this.#receipts.health(), ...this.#loops.map((loop) => loop.health()));

  readonly checkLease = (): void => {
    this.#receipts.checkLeases();
  };

  readonly stop = async (): Promise<void> => {
    await Promise.all(this.#loops.map((loop) => loop.stop(Infinity)));
  };

  readonly close = async (): Promise<void> => {
    await this.stop();
    const lastPoll = settleWithin(this.topology.requests.runtime, LAST_POLL_MS, this.#poll);
    try {
      await this.#receipts.giveBack();
    } finally {
      await lastPoll;
      this.#abandon.abort();
      await this.#receipts.giveBack();
    }
  };
}
