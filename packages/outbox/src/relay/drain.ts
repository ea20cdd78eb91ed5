/** Reads pages until nothing is due, for `drain()`. */
import { sleep, systemRuntime } from '@quorate/runtime';
import { settleWithin } from '@quorate/runtime/internal';
import { RelayStateError } from '../errors.js';
import { HANDOVER_MS } from './leases/leases.js';
import type { Pipeline } from './pipeline.js';
import type { Poller } from './poller.js';
import type { NextPage } from './delivery/page-plan.js';

/** SQLite answers without the event loop, so a drain pauses this often. Otherwise no timer could renew its leases. */
const YIELD_EVERY_MS = 100;

/** Reads pages until `stop`, or until one is empty that was read with nothing in flight and no partition missing. */
export async function publishDue<T extends object>(
  poller: Poller<T>,
  signal: AbortSignal,
  stop: AbortSignal | undefined,
): Promise<void> {
  const { pipeline } = poller;
  const { settings, courier, limited, pauses } = pipeline;
  // A virtual clock does not move meanwhile, so its leases cannot end.
  let yieldAt = settings.runtime === systemRuntime ? systemRuntime.monotonic() + YIELD_EVERY_MS : undefined;
  limited.rewind();
  while (stop?.aborted !== true) {
    if (yieldAt !== undefined && systemRuntime.monotonic() >= yieldAt) {
      await sleep(systemRuntime, 1);
      yieldAt = systemRuntime.monotonic() + YIELD_EVERY_MS;
      continue;
    }
    checkUsable(pipeline);
    const changed = pipeline.nextChange();
    const wasQuiet = isQuiet(pipeline);
    const refilled = await pipeline.refill(signal);
    const page = pauses.isRelayPaused ? undefined : pipeline.nextPage();
    if (page !== undefined && (await pipeline.deliverPage(page, signal)) > 0) continue;
    if ((await limited.fetch(signal, { isDrain: true })) || refilled > 0) continue;
    if (!wasQuiet) {
      courier.verdicts.throwIfUnwritable();
      await settleWithin(settings.runtime, HANDOVER_MS, changed);
    } else if (page === undefined || (await isDone(poller, page, signal))) break;
  }
  await limited.flush();
}

/** Does what a started relay does in the background: waits for the last verdicts, and deletes old published messages. */
export async function finishVisit<T extends object>(
  pipeline: Pipeline<T>,
  stop: AbortSignal | undefined,
): Promise<void> {
  const { settings, stores, courier, inFlight } = pipeline;
  while (inFlight.messages > 0 && !courier.isClosing) {
    courier.verdicts.throwIfUnwritable();
    await settleWithin(settings.runtime, HANDOVER_MS, pipeline.nextChange());
  }
  let mayPrune = settings.keepPublishedMs > 0;
  while (mayPrune && stop?.aborted !== true) mayPrune = await stores.prunePublished();
}

/** Reads once more after the scheduled messages, which the loop of a started relay may have moved or taken meanwhile. */
async function isDone<T extends object>(
  poller: Poller<T>,
  page: NextPage,
  signal: AbortSignal,
): Promise<boolean> {
  const { pipeline } = poller;
  if ((await poller.deliverDue()) === 0) return false;
  pipeline.leftovers.hurry();
  const fetched = await pipeline.deliverPage(page, signal);
  if (await pipeline.limited.fetch(signal, { isDrain: true })) return false;
  checkUsable(pipeline);
  return fetched === 0 && isQuiet(pipeline);
}

function isQuiet<T extends object>({ inFlight, leases, courier, slots, limited }: Pipeline<T>): boolean {
  // A handler that has just been aborted is about to free its slot. One that hangs is not waited for.
  const awaitsSlot = slots.expectsFreeSlot && (limited.lacksSlots || courier.queue.backedUp.length > 0);
  const isBusy = inFlight.messages > 0 || !courier.isIdle || awaitsSlot;
  return !isBusy && leases.keys.isEmpty && !leases.awaitsClaims;
}

function checkUsable<T extends object>({ courier, leases }: Pipeline<T>): void {
  if (courier.isClosing) throw new RelayStateError('closing', 'drain');
  leases.throwIfLost();
}
