import type { PublishResult, Snapshot, WatchEvent } from '@quorate/config-and-naming';
import type { AppliedCommand, StateMachine } from '@quorate/replicated-log';
import { decodeCommand, encodeState, StateReader } from '../../core/log-format.js';
import { RevisionStore } from '../../core/revision-store.js';
import { Bell } from '../watch-changes.js';

/** The outcome of a command in the log. */
export type ConfigResult = PublishResult | { readonly state: 'renewed'; readonly keys: readonly string[] };

/** Asks a {@link ConfigMachine} for the entries below a prefix. */
export interface ConfigQuery {
  readonly prefix: string;
}

/**
 * The state machine behind configuration and registrations in a replicated log. Create one for each node, pass it to
 * `startNode`, and then both to `logBackend`. Entries expire by replicated time.
 */
export class ConfigMachine implements StateMachine<ConfigResult, ConfigQuery, Snapshot> {
  #store = new RevisionStore();
  #restores = 0;
  /** Rings after every change. */
  readonly bell: Bell = new Bell();

  get revision(): number {
    return this.#store.revision;
  }

  /** Counts the snapshots that replaced the state. Revisions from before one may belong to another history. */
  get restores(): number {
    return this.#restores;
  }

  check(command: Uint8Array): void {
    decodeCommand(command);
  }

  apply(commands: readonly AppliedCommand[]): readonly ConfigResult[] {
    const results = commands.map(({ data, timeMs }): ConfigResult => {
      this.#store.expire(timeMs);
      const command = decodeCommand(data);
      return command.type === 'publish'
        ? this.#store.write(command.writes, timeMs)
        : { state: 'renewed', keys: this.#store.renew(command.keys, command.ttlMs, timeMs) };
    });
    this.bell.ring();
    return results;
  }

  advance(timeMs: number): void {
    if (this.#store.expire(timeMs)) this.bell.ring();
  }

  nextTimeMs(): number | undefined {
    return this.#store.nextExpiryMs();
  }

  query({ prefix }: ConfigQuery): Snapshot {
    return this.#store.get(prefix);
  }

  /** The changes that this node has applied after a revision. */
  changesAfter(prefix: string, after: number): readonly WatchEvent[] {
    return this.#store.changesAfter(prefix, after);
  }

  async *snapshot(): AsyncGenerator<Uint8Array, void, undefined> {
    for (const piece of encodeState(this.#store.dump())) yield await Promise.resolve(piece);
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const [store, reader] = [new RevisionStore(), new StateReader()];
    for await (const chunk of chunks) {
      const part = reader.push(chunk);
      if (part !== undefined) store.load(part.revision, part.entries);
    }
    const { revision, entries } = reader.end();
    store.load(revision, entries);
    this.#store = store;
    this.#restores++;
    this.bell.ring();
  }
}
