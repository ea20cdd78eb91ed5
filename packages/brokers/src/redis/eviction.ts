// A Redis that evicts takes a whole stream at once, with its groups, so nobody can tell afterwards that messages are missing.
import { BrokerError } from '@quorate/brokers';
import type { ErrorReporter, Runtime } from '@quorate/runtime';
import { type RedisConnection, RedisError } from '@quorate/runtime/internal/redis';

/** An operator can change the settings while the server runs. */
const CHECK_MS = 60_000;

/** Reports once that the server may evict streams. */
export class EvictionCheck {
  #dueAtMs = -Infinity;

  constructor(
    readonly runtime: Runtime,
    readonly report: ErrorReporter,
  ) {}

  /** Reads the settings if that is due. Never rejects. */
  async run(redis: RedisConnection): Promise<void> {
    if (this.runtime.monotonic() < this.#dueAtMs) return;
    this.#dueAtMs = Infinity;
    let memory: string;
    try {
      // The caller's own command follows with a deadline, and should be the one that notices silence.
      memory = String(await redis.command(['info', 'memory'], { timeoutMs: Infinity }));
    } catch (error) {
      // A server that refuses the command is not asked again.
      if (error instanceof RedisError) this.#dueAtMs = -Infinity;
      return;
    }
    const policy = /^maxmemory_policy:(allkeys\S+)/m.exec(memory)?.[1];
    if (policy === undefined || /^maxmemory:0\s/m.test(memory)) {
      this.#dueAtMs = this.runtime.monotonic() + CHECK_MS;
      return;
    }
    const message = `maxmemory-policy is ${policy}, so a full Redis drops whole streams; set it to noeviction`;
    this.report(new BrokerError('BROKER_UNSAFE', message), 'Redis can lose messages');
  }
}
