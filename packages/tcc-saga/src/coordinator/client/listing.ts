import { integerOption, numberOption, optionNames } from '@quorate/runtime';
import type { ListFilter } from '../contract.js';
import { type Instance, instanceOf } from '../../operations/instance.js';
import { labelsOption } from '../../stores/sql/labels.js';
import { omissionOf } from '../../stores/omissions.js';
import { withListedSteps } from '../../stores/pages.js';
import type { AnyStore } from '../../stores/store.js';
import { isHookRow } from '../../tasks/task-rows.js';

const ENDED: readonly Instance['status'][] = ['completed', 'compensated', 'confirmed', 'cancelled'];

/** `Coordinator.list`. */
export async function listInstances(store: AnyStore, filter: ListFilter): Promise<Instance[]> {
  optionNames('filter', filter, {
    definition: true,
    statuses: true,
    dedupeKey: true,
    olderThanMs: true,
    unfinished: true,
    text: true,
    labels: true,
    limit: true,
  });
  const limit = integerOption('limit', filter.limit ?? 100, { min: 1, max: 100_000 });
  if (filter.olderThanMs !== undefined) numberOption('olderThanMs', filter.olderThanMs);
  labelsOption(filter.labels);
  // The index of unfinished instances then spares reading those that have ended.
  const isOpen = filter.statuses?.every((status) => !ENDED.includes(status)) === true;
  const omit = omissionOf(filter);
  const instances: Instance[] = [];
  for (const found of await store.find({ ...filter, ...(isOpen && { unfinished: true }), limit, omit })) {
    if (isHookRow(found)) continue;
    const whole = await withListedSteps(store, found, omit).catch(async (error: unknown) => {
      // It may have been pruned between the two queries.
      if ((await store.find({ ids: [found.id], limit: 1, omit: 'values' })).length > 0) throw error;
    });
    if (whole !== undefined) instances.push(instanceOf(whole));
  }
  return instances;
}
