import type { OnApplicationBootstrap, OnApplicationShutdown, OnModuleDestroy } from '@nestjs/common';
import { stopJobs } from '@quorate/distributed-lock/cron';
import { createRelay, type Relay } from '@quorate/outbox';
import { InvalidOptionError } from '@quorate/runtime';
import { findHandlers, publisherOf, type Search } from './event-handlers.js';
import type { QuorateOptions } from './options.js';

/** Starts and closes the parts of the module with the application. */
export class LifeCycle implements OnApplicationBootstrap, OnModuleDestroy, OnApplicationShutdown {
  readonly #options: QuorateOptions;
  readonly #search: Search;
  #relay: Relay | undefined;

  constructor(options: QuorateOptions, search: Search) {
    this.#options = options;
    this.#search = search;
  }

  /** Runs when every module is initialised, so that handlers and participants are ready. */
  async onApplicationBootstrap(): Promise<void> {
    const { quorate, coordinator, relay } = this.#options;
    const handlers = findHandlers(this.#search);
    if (quorate !== undefined) {
      await quorate.start(handlers.size > 0 ? await publisherOf(handlers, quorate.db) : undefined);
      this.#relay = quorate.relay;
      return;
    }
    if (handlers.size > 0) {
      if (relay === undefined)
        throw new InvalidOptionError(
          'relay',
          relay,
          `given to QuorateModule, such as { db }, because methods handle ${[...handlers.keys()].join(', ')}`,
        );
      this.#relay = createRelay({ ...relay, publish: await publisherOf(handlers, relay.db) });
      await this.#relay.start();
    }
    coordinator?.start();
  }

  /** Requests may still be running: they keep their locks, and can begin sagas and wait for them. */
  async onModuleDestroy(): Promise<void> {
    const { locks } = this.#options;
    await Promise.all([this.#relay?.close(), locks && stopJobs(locks)]);
  }

  async onApplicationShutdown(): Promise<void> {
    await this.#options.quorate?.close();
    await this.#options.coordinator?.close();
    await this.#options.locks?.close();
    await this.#options.onClosed?.();
  }
}
