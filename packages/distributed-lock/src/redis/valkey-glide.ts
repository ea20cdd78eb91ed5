import { glideView } from '@quorate/runtime/internal/redis';
import type { RedisServerClient } from './contract.js';

/** A `GlideClient` of `@valkey/valkey-glide` 2: the little of it that locks need. */
export interface GlideCommands {
  customCommand(args: string[]): Promise<unknown>;
}

/** A second `GlideClient`, without `pubsubSubscriptions`, which receives the messages of the locks. */
export interface GlideMessages {
  subscribe(channels: Iterable<string>, timeoutMs: number): Promise<unknown>;
  unsubscribe(channels: Iterable<string>, timeoutMs: number): Promise<unknown>;
  getPubSubMessage(): Promise<{ readonly channel: unknown; readonly message: unknown }>;
}

/**
 * A client of Valkey GLIDE for {@link redisBackend}. GLIDE cannot duplicate a client, so it takes two: `subscriber`
 * receives the grants that servers announce, and is used for nothing else. Both stay yours to close, after the locks.
 *
 *     const locks = createLocks(redisBackend(valkeyGlide(client, subscriber)));
 */
export function valkeyGlide(client: GlideCommands, subscriber: GlideMessages): RedisServerClient {
  return glideView(client, subscriber) as RedisServerClient;
}
