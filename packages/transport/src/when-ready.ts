import { abortable, deadline, DeadlineError, optionNames } from '@quorate/runtime';
import type { NodeId, RequestOptions, Transport } from './contract.js';
import { REQUEST_OPTIONS } from './core/request-options.js';

/**
 * Resolves when there is a session with each of `peers`, so that a service can wait for those that it needs before it
 * takes requests. Any session may end again later.
 *
 * Rejects with `DeadlineError` after `timeoutMs` milliseconds, naming the peers that are missing and why, or with the reason of the
 * signal. Start the transport before, or meanwhile.
 */
export async function whenReady(
  transport: Transport,
  peers: Iterable<NodeId>,
  options: RequestOptions,
): Promise<void> {
  optionNames('whenReady', options, REQUEST_OPTIONS);
  const missing = new Set(peers);
  missing.delete(transport.self);
  const wanted = new Set(missing);
  const ready: PromiseWithResolvers<void> = Promise.withResolvers();
  const limit = deadline(transport.runtime, options.timeoutMs, { signal: options.signal });
  const leave = transport.onPeer(({ type, peer }) => {
    if (type === 'up') missing.delete(peer);
    else if (wanted.has(peer)) missing.add(peer);
    if (missing.size === 0) ready.resolve();
  });
  if (missing.size === 0) ready.resolve();
  try {
    await abortable(ready.promise, limit.signal);
  } catch (error) {
    if (!(error instanceof DeadlineError)) throw error;
    const named = [...missing].map((peer) => {
      const cause = transport.whyDown?.(peer);
      return cause === undefined ? peer : `${peer} (${cause.message})`;
    });
    throw new DeadlineError(options.timeoutMs, `connecting to ${named.join(', ')}`);
  } finally {
    leave();
    limit[Symbol.dispose]();
  }
}
