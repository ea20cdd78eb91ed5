import { type Runtime, systemRuntime } from '@quorate/runtime';
import type { Config } from '../config/config.js';
import { ReleaseHistory } from '../config/release-history.js';
import type { Backend } from '../contract.js';
import { NO_RELEASE } from '../core/releases.js';
import { rolloutOf } from '../core/rollout.js';

/** The releases and trials of a namespace, without its schemas. */
export type StoredReleases = Pick<Config<never>, 'history' | 'trials' | 'promote' | 'abort'>;

/** For the tools of operators: reads and ends the trials of a namespace. It follows nothing, so it needs no closing. */
export function storedReleases(
  backend: Backend,
  namespace: string,
  runtime: Runtime = systemRuntime,
): StoredReleases {
  const history = new ReleaseHistory(backend, runtime, namespace);
  return {
    history: () => history.list(),
    trials: async () => rolloutOf((await history.newest()) ?? NO_RELEASE).trials,
    promote: (key, options = {}) => history.promote(key, options),
    abort: (key, options = {}) => history.abort(key, options),
  };
}
