import { ConfigurableModuleBuilder, type DynamicModule, type Provider } from '@nestjs/common';
import { DiscoveryModule, DiscoveryService, MetadataScanner, Reflector } from '@nestjs/core';
import { createOutbox, type EventDatabase } from '@quorate/outbox';
import type { SqlDatabase } from '@quorate/sql';
import { LifeCycle } from './life-cycle.js';
import { checkOptions, type QuorateOptions, type SessionParts } from './options.js';
import { COORDINATOR, LOCKS, OUTBOX, QUORATE } from './tokens.js';

const { ConfigurableModuleClass, MODULE_OPTIONS_TOKEN } = new ConfigurableModuleBuilder<
  QuorateOptions | SessionParts
>()
  .setClassMethodName('forRoot')
  .setExtras({}, (definition) => ({
    ...definition,
    global: true,
    imports: [...(definition.imports ?? []), DiscoveryModule],
    providers: [...(definition.providers ?? []), ...providers()],
    exports: [LOCKS, OUTBOX, COORDINATOR, QUORATE],
  }))
  .build();

/**
 * Gives locks, the outbox and the coordinator of sagas to the container of a NestJS application, and follows its life cycle.
 * Import it once, with `forRoot(options)` or `forRootAsync({ imports, inject, useFactory })`.
 *
 * At the start of the application it starts the relay and the coordinator, after every module is initialised. At its end it
 * first lets the relay and scheduled jobs finish what they are doing, for up to 5 seconds; it closes the coordinator and the
 * locks when no request runs any more.
 * With `app.enableShutdownHooks()` that also happens on SIGTERM.
 */
export class QuorateModule extends ConfigurableModuleClass {
  /** Makes the module with options that are known when the application is put together. */
  static override forRoot(options: Parameters<typeof ConfigurableModuleClass.forRoot>[0]): DynamicModule {
    return super.forRoot(options);
  }

  /** Makes the module with options that `useFactory`, `useClass` or `useExisting` gives, such as those of a ConfigModule. */
  static override forRootAsync(
    options: Parameters<typeof ConfigurableModuleClass.forRootAsync>[0],
  ): DynamicModule {
    return super.forRootAsync(options);
  }
}

function providers(): Provider[] {
  return [
    {
      provide: LifeCycle,
      inject: [MODULE_OPTIONS_TOKEN, DiscoveryService, MetadataScanner, Reflector],
      useFactory: (
        options: QuorateOptions,
        discovery: DiscoveryService,
        scanner: MetadataScanner,
        reflector: Reflector,
      ) => new LifeCycle(checkOptions(options), { discovery, scanner, reflector }),
    },
    from(LOCKS, ({ locks }) => locks),
    from(OUTBOX, ({ outbox, relay }) => outbox ?? defaultOutbox(relay?.db)),
    from(COORDINATOR, ({ coordinator }) => coordinator),
    from(QUORATE, ({ quorate }) => quorate),
  ];
}

function defaultOutbox(db: SqlDatabase | EventDatabase | undefined): unknown {
  return db !== undefined && 'quorateEvents' in db ? createOutbox({ db }) : createOutbox();
}

function from(provide: symbol, useFactory: (options: QuorateOptions) => unknown): Provider {
  return {
    provide,
    inject: [MODULE_OPTIONS_TOKEN],
    useFactory: (options: QuorateOptions) => useFactory(checkOptions(options)),
  };
}
