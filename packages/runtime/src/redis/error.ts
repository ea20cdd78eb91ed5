import { QuorateError, type QuorateErrorOptions } from '@quorate/runtime';

/**
 * A command that Redis did not answer. Refusals of the server pass through as the client's own errors, with advice.
 *
 * - `REDIS_SILENT`: the deadline passed. The command may have run, or may still run.
 * - `REDIS_UNREACHABLE`: there is no connection. A command that was in flight may have run.
 * - `REDIS_CLOSED`: we closed the connection.
 */
export class RedisError extends QuorateError {
  static override readonly brand: string = '@quorate/runtime#RedisError';

  // eslint-disable-next-line @typescript-eslint/no-useless-constructor -- it narrows the code
  constructor(
    code: 'REDIS_SILENT' | 'REDIS_UNREACHABLE' | 'REDIS_CLOSED',
    message: string,
    options?: QuorateErrorOptions,
  ) {
    super(code, message, options);
  }
}
