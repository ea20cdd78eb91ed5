/** The errors of an instance that was stopped or closed. */
import { QuorateError } from '@quorate/runtime';

export function closedError(): QuorateError {
  return new QuorateError('QUORATE_CLOSED', 'this was closed; call quorate() again for a new one');
}

export function stoppedError(options?: { readonly cause: unknown }): QuorateError {
  const advice = 'stop() has ended the background work; call quorate() again for new workers';
  return new QuorateError('QUORATE_STOPPED', advice, options);
}
