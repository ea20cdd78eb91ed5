// Names of earlier releases.
import type { Recovered as RecoveredLog } from '@quorate/replicated-log';
import type { CodecOptions as WireOptions } from '@quorate/replicated-log/core';

/** @deprecated Import it from `@quorate/replicated-log/core`. */
export type CodecOptions = WireOptions;

/** @deprecated Import it from `@quorate/replicated-log`. */
export type Recovered = RecoveredLog;
