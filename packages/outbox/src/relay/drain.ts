/** Reads pages until nothing is due, for `drain()`. */
import { sleep, systemRuntime } from '@quorate/runtime';
import { settleWithin, TimeSlice } from '@quorate/runtime/internal';
import { RelayStateError } from '../errors.js';
import type { NextPage } from './delivery/courier.js';
import { HANDOVER_MS } from './leases/leases.js';
import type { RelayParts } from './parts.js';

/** SQLite answers without the event loop, so a drain pauses this often. Otherwise no timer could renew its leases. */
const YIELD_EVERY_MS = 100;

/** Reads pages until `stop`, or until one is empty that was read with nothing in flight and no partition missing. */
export async function publishDue<T extends object>(
  parts: RelayParts<T>,
  signal: AbortSignal,
  stop: AbortSignal | undefined,
): Promise<void> {
  const { settings, pipeline, verdicts, limited, pauses } = parts;
  // A virtual clock does not move meanwhile, so its leases cannot end.
  let yieldAt = settings.runtime === systemRuntime ? systemRuntime.monotonic() + YIELD_EVERY_MS : undefined;
  limited.rewind();
  while (stop?.aborted !== true) {
    if (yieldAt !== undefined && systemRuntime.monotonic() >= yieldAt) {
      await sleep(systemRuntime, 1);
      yieldAt = systemRuntime.monotonic() + YIELD_EVERY_MS;
      continue;
    }
    checkUsable(parts);
    const changed = pipeline.nextChange();
    const wasQuiet = isQuiet(parts);
    const refilled = await pipeline.refill(signal);
    const page = pauses.isRelayPaused ? undefined : pipeline.nextPage();
    if (page !== undefined && (await pipeline.deliverPage(page, signal)) > 0) continue;
    if ((await limited.fetch(signal, { isDrain: true })) || refilled > 0) continue;
    if (!wasQuiet) {
      verdicts.throwIfUnwritable();
      await settleWithin(settings.runtime, HANDOVER_MS, changed);
    } else if (page === undefined || (await isDone(parts, page, signal))) break;
  }
  await limited.flush();
}

/** Does what a started relay does in the background: waits for the last verdicts, and deletes old published messages. */
export async function finishVisit<T extends object>(
  parts: RelayParts<T>,
  stop: AbortSignal | undefined,
): Promise<void> {
  const { settings, stores, pipeline, courier, verdicts, inFlight } = parts;
  while (inFlight.messages > 0 && !courier.isClosing) {
    verdicts.throwIfUnwritable();
    await settleWithin(settings.runtime, HANDOVER_MS, pipeline.nextChange());
  }
  using slice = new TimeSlice(settings.runtime);
  let mayPrune = settings.keepPublishedMs > 0;
  while (mayPrune && stop?.aborted !== true) {
    mayPrune = await stores.prunePublished();
    if (mayPrune) await slice.pause();
  }
}

/** Reads once more after the scheduled messages, which the loop of a started relay may have moved or taken meanwhile. */
async function isDone<T extends object>(
  parts: RelayParts<T>,
  page: NextPage,
  signal: AbortSignal,
): Promise<boolean> {
  const { poller, pipeline, leftovers, limited } = parts;
  if ((await poller.deliverDue()) === 0) return false;
  leftovers.hurry();
  const fetched = await pipeline.deliverPage(page, signal);
  if (await limited.fetch(signal, { isDrain: true })) return false;
  checkUsable(parts);
  return fetched === 0 && isQuiet(parts);
}

function isQuiet<T extends object>(parts: RelayParts<T>): boolean {
  const { inFlight, leases, keys, courier, queue, slots, limited } = parts;
  // A handler that has just been aborted is about to free its slot. One that hangs is not waited for.
  const awaitsSlot = slots.expectsFreeSlot && (limited.lacksSlots || queue.backedUp.length > 0);
  const isBusy = inFlight.messages > 0 || !courier.isIdle || awaitsSlot;
  return !isBusy && keys.isEmpty && !leases.awaitsClaims;
}

function checkUsable<T extends object>({ courier, leases }: RelayParts<T>): void {
  if (courier.isClosing) throw new RelayStateError('closing', 'drain');
  leases.throwIfLost();
}
