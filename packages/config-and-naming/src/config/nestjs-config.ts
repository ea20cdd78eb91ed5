import type { Config, Schemas } from '@quorate/config-and-naming';

/** The part of `ConfigService` of `@nestjs/config` that is used. */
export interface NestConfigService {
  readonly set: (path: string, value: unknown) => void;
}

/**
 * Keeps the values of a configuration in the `ConfigService` of `@nestjs/config`, now and after every release, so that
 * `service.get('limit')` answers with the newest one and `service.changes$` tells. Ends when the configuration is closed.
 */
export function followInConfigService<S extends Schemas>(
  service: NestConfigService,
  config: Config<S>,
): void {
  const put = (keys: readonly (keyof S & string)[]): void => {
    for (const key of keys) service.set(key, config.get(key));
  };
  put(config.keys);
  void (async () => {
    for await (const { changed } of config.watch()) put(changed);
  })();
}
