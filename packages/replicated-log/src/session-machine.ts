import type { Entry } from '@quorate/durable-log';
import { ByteReader, ByteWriter } from '@quorate/runtime/bytes';
import type { AppliedCommand, StateMachine } from './contract.js';
import { ChunkReader, frozen } from './chunks.js';
import { ReplicatedLogError } from './errors.js';
import { type Command, decodeCommand } from './core/commands.js';
import { later, ReplicatedTime } from './core/replicated-time.js';
import { isWitnessMachine } from './node/witness.js';

/** The outcome of one command in the log. */
export type Outcome<R> =
  | { readonly kind: 'result'; readonly result: R }
  | { readonly kind: 'opened'; readonly session: number }
  | { readonly kind: 'done' }
  /** The session does not exist, or no longer does. The command had no effect at this place in the log. */
  | { readonly kind: 'expired' }
  /** The limit on sessions is reached. */
  | { readonly kind: 'full' };

interface SessionState<R> {
  readonly ttlMs: number;
  expiresAtMs: number;
  acknowledged: number;
  /** Results above `acknowledged`. */
  readonly results: Map<number, R>;
}

/** Part of the format: every node must agree, and a log outlives its version of this file. */
const MAX_SESSIONS = 100_000;
/** The most commands of a session whose results the client has not acknowledged. */
export const SESSION_WINDOW = 1_024;
const SWEEP_EVERY_MS = 10_000;
/** Version 1 has no `aheadMs`. It is written while that is zero. */
const VERSION = 2;
const MAX_HEADER_BYTES = 1_073_741_824;

/**
 * Wraps the user's state machine: keeps replicated time, and lets a command of a session take effect once (dissertation
 * of D. Ongaro, section 6.3). Deterministic like the machine it wraps: a session's id is the index that opened it, and
 * sessions expire by replicated time.
 */
export class SessionMachine<R, Q, A> {
  readonly #machine: StateMachine<R, Q, A>;
  #time = new ReplicatedTime();
  #sweepAtMs = 0;
  #sessions = new Map<number, SessionState<R>>();

  constructor(machine: StateMachine<R, Q, A>) {
    this.#machine = machine;
  }

  /** The clocks' reading at the present replicated time. */
  get clockMs(): number {
    return this.#time.clockMs;
  }

  /** Whether a command that only carries time would make something happen when the clocks read `clockMs`. */
  isDue(clockMs: number): boolean {
    const next = this.#machine.nextTimeMs?.();
    const timeMs = this.#time.at(clockMs);
    return next !== undefined && next <= timeMs && timeMs > this.#time.timeMs;
  }

  /** Throws if the state machine could not apply the command. */
  check(command: Uint8Array): void {
    this.#machine.check?.(command);
  }

  query(query: Q): A {
    return this.#machine.query(query);
  }

  /** Whether the node is a witness, which is sent entries without their commands. */
  get isWitness(): boolean {
    return isWitnessMachine(this.#machine);
  }

  /** Applies entries of the kind `command`; gives one outcome for each. */
  apply(entries: readonly Entry[]): Outcome<R>[] {
    if (this.isWitness) return entries.map(() => ({ kind: 'result', result: undefined as R }));
    const outcomes: Outcome<R>[] = [];
    // Runs of plain commands reach the machine as one batch.
    let batch: AppliedCommand[] = [];
    const flush = (): void => {
      if (batch.length === 0) return;
      for (const result of this.#run(batch)) outcomes.push({ kind: 'result', result });
      batch = [];
    };
    for (const { index, term, data } of entries) {
      if (data.length === 0) throw withoutCommand(index);
      const command = decodeCommand(data);
      this.#time.advance(command.timeMs);
      if (command.kind === 'plain') {
        batch.push({ index, term, data: command.data, timeMs: this.#timeMs });
      } else {
        flush();
        outcomes.push(this.#applyOther(index, term, command));
      }
      if (this.#timeMs >= this.#sweepAtMs) this.#sweep();
    }
    flush();
    return outcomes;
  }

  /** Freezes sessions and state in this turn. */
  snapshot(): AsyncIterable<Uint8Array> {
    const header = this.#encode();
    const length = new ByteWriter(4).u32(header.length).finish();
    return frozen([length, header], this.#machine.snapshot());
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    if (this.isWitness) return;
    const reader = new ChunkReader(chunks);
    try {
      const size = new ByteReader(await reader.take(4)).u32();
      if (size > MAX_HEADER_BYTES) throw invalid(`a header of ${String(size)} bytes`);
      const sessions = this.#decode(await reader.take(size));
      await this.#machine.restore(reader.rest());
      this.#time = sessions.time;
      this.#sweepAtMs = sessions.sweepAtMs;
      this.#sessions = sessions.sessions;
    } finally {
      // A state machine may stop before the end of the stream.
      await reader.close();
    }
  }

  get #timeMs(): number {
    return this.#time.timeMs;
  }

  #applyOther(index: number, term: number, command: Exclude<Command, { kind: 'plain' }>): Outcome<R> {
    switch (command.kind) {
      case 'tick':
        this.#machine.advance?.(this.#timeMs);
        return { kind: 'done' };
      case 'clock':
        this.#time.follow(command.timeMs);
        return { kind: 'done' };
      case 'open':
        if (this.#sessions.size >= MAX_SESSIONS) return { kind: 'full' };
        this.#sessions.set(index, {
          ttlMs: command.ttlMs,
          expiresAtMs: later(this.#timeMs, command.ttlMs),
          acknowledged: 0,
          results: new Map(),
        });
        return { kind: 'opened', session: index };
      case 'close':
        this.#sessions.delete(command.session);
        return { kind: 'done' };
      case 'keep-alive':
        return this.#touch(command.session) === undefined ? { kind: 'expired' } : { kind: 'done' };
      case 'session':
        return this.#once(index, term, command);
    }
  }

  #once(index: number, term: number, command: Extract<Command, { kind: 'session' }>): Outcome<R> {
    const session = this.#touch(command.session);
    if (session === undefined) return { kind: 'expired' };
    if (command.acknowledged > session.acknowledged) {
      session.acknowledged = command.acknowledged;
      for (const sequence of session.results.keys()) {
        if (sequence <= command.acknowledged) session.results.delete(sequence);
      }
    }
    const { sequence, data } = command;
    if (session.results.has(sequence)) {
      return { kind: 'result', result: session.results.get(sequence) as R };
    }
    // Already acknowledged, so the client no longer waits; or beyond the window, which our client never sends.
    if (sequence <= session.acknowledged || sequence > session.acknowledged + SESSION_WINDOW) {
      return { kind: 'done' };
    }
    const [result] = this.#run([{ index, term, data, timeMs: this.#timeMs }]) as [R];
    session.results.set(sequence, result);
    return { kind: 'result', result };
  }

  #run(commands: readonly AppliedCommand[]): readonly R[] {
    const results = this.#machine.apply(commands);
    if (results.length === commands.length) return results;
    throw new Error(
      `the state machine gave ${String(results.length)} results for ${String(commands.length)} commands`,
    );
  }

  #touch(id: number): SessionState<R> | undefined {
    const session = this.#sessions.get(id);
    if (session === undefined || session.expiresAtMs <= this.#timeMs) {
      this.#sessions.delete(id);
      return undefined;
    }
    session.expiresAtMs = later(this.#timeMs, session.ttlMs);
    return session;
  }

  #sweep(): void {
    this.#sweepAtMs = later(this.#timeMs, SWEEP_EVERY_MS);
    for (const [id, { expiresAtMs }] of this.#sessions) {
      if (expiresAtMs <= this.#timeMs) this.#sessions.delete(id);
    }
  }

  #encode(): Uint8Array {
    const { timeMs, aheadMs } = this.#time;
    const writer = new ByteWriter();
    if (aheadMs === 0) writer.u8(1).varint(timeMs);
    else writer.u8(VERSION).varint(timeMs).varint(aheadMs);
    writer.varint(this.#sweepAtMs).varint(this.#sessions.size);
    for (const [id, { ttlMs, expiresAtMs, acknowledged, results }] of this.#sessions) {
      writer.varint(id).varint(ttlMs).varint(expiresAtMs).varint(acknowledged).varint(results.size);
      for (const [sequence, result] of results) writer.varint(sequence).bytes(this.#results().encode(result));
    }
    return writer.finish();
  }

  #decode(bytes: Uint8Array): {
    time: ReplicatedTime;
    sweepAtMs: number;
    sessions: Map<number, SessionState<R>>;
  } {
    const reader = new ByteReader(bytes);
    const version = reader.u8();
    if (version === 0 || version > VERSION) reader.fail('sessions of an unknown version', 0);
    const time = new ReplicatedTime(reader.varint(), version === 1 ? 0 : reader.varint());
    const sweepAtMs = reader.varint();
    const sessions = new Map<number, SessionState<R>>();
    const size = reader.varint();
    if (size > MAX_SESSIONS) reader.fail(`${String(size)} sessions`);
    for (let at = 0; at < size; at++) {
      const id = reader.varint();
      const [ttlMs, expiresAtMs, acknowledged] = [reader.varint(), reader.varint(), reader.varint()];
      const results = new Map<number, R>();
      const count = reader.varint();
      if (count > SESSION_WINDOW) reader.fail(`${String(count)} results of one session`);
      for (let of = 0; of < count; of++) {
        results.set(reader.varint(), this.#results().decode(reader.bytes()));
      }
      sessions.set(id, { ttlMs, expiresAtMs, acknowledged, results });
    }
    reader.end();
    return { time, sweepAtMs, sessions };
  }

  #results(): NonNullable<StateMachine<R, Q, A>['results']> {
    const { results } = this.#machine;
    if (results !== undefined) return results;
    throw invalid('results of sessions, and this state machine has no `results` to read or write them');
  }
}

/** The error for an empty command, which no correct node writes. */
function withoutCommand(index: number): Error {
  return new Error(
    `entry ${String(index)} came without its command, as witnesses get it: a node that the membership names a witness ` +
      'is started with witnessMachine(); one that shall be more is added under a new name, with an empty storage',
  );
}

function invalid(what: string): ReplicatedLogError {
  return new ReplicatedLogError('INVALID_SNAPSHOT', `the snapshot holds ${what}`, { definite: true });
}
