/** Watches on gRPC streams of our own. */
import { backoff, type Runtime, type Timer } from '@quorate/runtime';
import type { Etcd3, IWatchCreateRequest, IWatchResponse, WatchClient } from 'etcd3';
import type { Requests } from './requests.js';

/** `FilterType.Noput`; nothing is imported from `etcd3` at run time. */
const NO_PUT = 0;

/** Ends a stream without waiting for the server. It is half-closed first, or `etcd3` would count a failure of the member. */
export function cancelStream(opening: Promise<{ end(): void; cancel(): void }>): void {
  opening
    .then((stream) => {
      stream.end();
      stream.cancel();
    })
    .catch(() => undefined);
}

/** Receives the events of a watch. */
export interface DeletionEvents {
  /** A watch that had to be opened again tells of the same deletions again. */
  deleted(key: string): void;
  /** etcd has ended the watch: its next revision was compacted, or its token has expired. No event follows. */
  ended(): void;
}

/** Starts a watch for deletions, and returns the function that ends it. */
export type WatchDeletions = (
  range: Pick<IWatchCreateRequest, 'key' | 'range_end'>,
  afterRevision: number,
  events: DeletionEvents,
) => () => void;

/**
 * Each watch has a stream of its own. The watches of `etcd3` share one, which keeps the token that it was opened with: once that
 * has expired, no further watch begins. It also stays with a member that is silent.
 */
export function deletionWatches(
  client: Pick<Etcd3, 'watch'>,
  requests: Requests,
  runtime: Runtime,
): WatchDeletions {
  return (range, afterRevision, events) => {
    // The type of the option has only `watch`, whose builder leads to the client of the streams.
    const streams = (client.watch() as unknown as { manager?: { client?: WatchClient } }).manager?.client;
    // Without it, waiting claims poll and renewals notice a loss.
    if (streams === undefined) return () => undefined;
    const pauses = backoff(runtime, { minMs: 100, maxMs: 5_000 });
    let current: ReturnType<WatchClient['watch']> | undefined;
    let timer: Timer | undefined;
    const stop = (): void => {
      timer?.cancel();
      if (current !== undefined) cancelStream(current);
      current = undefined;
    };
    const open = (): void => {
      const opening = streams.watch();
      current = opening;
      const reopen = (): void => {
        if (current !== opening) return;
        stop();
        timer = runtime.setTimer(pauses.nextMs(), open);
      };
      const receive = ({ canceled, events: changes }: IWatchResponse): void => {
        if (current !== opening) return;
        timer?.cancel();
        pauses.reset();
        for (const { kv } of changes) if (current === opening) events.deleted(kv.key.toString());
        if (!canceled || current !== opening) return;
        stop();
        events.ended();
      };
      timer = runtime.setTimer(requests.timeoutMs, reopen);
      opening
        .then((stream) => {
          stream.on('data', receive).on('error', reopen).on('end', reopen);
          const request = { ...range, start_revision: afterRevision + 1, filters: [NO_PUT] };
          if (current === opening) stream.write({ create_request: request });
        })
        .catch(reopen);
    };
    open();
    return stop;
  };
}
