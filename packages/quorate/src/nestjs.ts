import { QuorateModule } from '@quorate/nestjs';
import type { Topics } from '@quorate/outbox';
import { quorate, type QuorateOptions } from 'quorate';

export {
  COORDINATOR,
  type JoinedParts,
  LOCKS,
  lockSignal,
  OncePerTick,
  type OncePerTickOptions,
  OnOutboxEvent,
  type OnOutboxEventOptions,
  OUTBOX,
  QUORATE,
  QuorateModule,
  type QuorateOptions,
  WithLock,
} from '@quorate/nestjs';
export type { AsJson, Outbox, Quorate, TopicMessage } from 'quorate';

/** Options of {@link quorateModule}: those of `quorate()`. Handlers of events are methods with `OnOutboxEvent`. */
export interface QuorateModuleOptions<Events extends object = Topics> extends Omit<
  QuorateOptions<Events>,
  'events' | 'start'
> {
  /** Runs when everything is closed: end the pool here. */
  readonly onClosed?: () => unknown;
}

type AsyncOptions = Parameters<typeof QuorateModule.forRootAsync>[0];

/** Options of {@link quorateModule} that come from other providers, such as a ConfigService. */
export interface QuorateModuleFactory<Events extends object = Topics> extends Pick<
  AsyncOptions,
  'imports' | 'inject'
> {
  /** Makes the options from the providers that `inject` names. */
  readonly useFactory: (
    ...injected: never[]
  ) => QuorateModuleOptions<Events> | Promise<QuorateModuleOptions<Events>>;
}

/** `quorate()` as a module of a NestJS application, which starts and closes it. Inject it as `QUORATE`, or its parts. */
export function quorateModule<Events extends object = Topics>(
  given: QuorateModuleOptions<Events> | QuorateModuleFactory<Events>,
): ReturnType<typeof QuorateModule.forRootAsync> {
  const factory: QuorateModuleFactory<Events> = 'useFactory' in given ? given : { useFactory: () => given };
  return QuorateModule.forRootAsync({
    ...factory,
    useFactory: async (...injected: unknown[]) => {
      const { onClosed, ...options } = await factory.useFactory(...(injected as never[]));
      return {
        quorate: await quorate({ ...(options as QuorateOptions), start: false }),
        ...(onClosed && { onClosed }),
      };
    },
  });
}
