/** Checks the options of a caller's `begin`, and makes its row. */
import { identifierOption, numberOption, randomId, type Runtime } from '@quorate/runtime';
import type { AnyDefinition } from '../../definition/definition.js';
import type { TaskDeclaration } from '../../function/task.js';
import { labelsOption } from '../../stores/labels.js';
import { type BeginRow, MAX_MS } from '../../stores/store.js';
import type { BeginOptions } from '../contract.js';
import { type Beginning, firstRow } from '../rows/first-row.js';
import { headersOfBegin } from '../rows/headers.js';
import { withReusableId } from '../rows/incarnation.js';
import { LATER } from './later-begins.js';

/** It reads the input before its first await. */
export type RowMaker = (
  definition: AnyDefinition | TaskDeclaration,
  options: BeginOptions<unknown>,
) => Promise<BeginRow>;

/** `commonHeaders` and `common` come from the coordinator's options. */
export function rowMaker(
  runtime: Runtime,
  commonHeaders: () => unknown,
  common: Pick<Beginning, 'paged' | 'scope'>,
): RowMaker {
  return async (definition, options) => {
    const delayMs = numberOption('delayMs', options.delayMs ?? 0, { max: MAX_MS });
    const { tx, dedupeKey, input } = options;
    const headers = headersOfBegin(LATER in options ? {} : commonHeaders(), options.headers);
    const isNamed = options.id !== undefined;
    const id = isNamed ? identifierOption('id', options.id) : randomId(runtime);
    const labels = labelsOption(options.labels);
    const first = await firstRow(runtime, definition, { id, input, headers, labels, ...common });
    return {
      ...first,
      record: isNamed ? withReusableId(first.record) : first.record,
      dedupeKey: dedupeKey === undefined ? undefined : identifierOption('dedupeKey', dedupeKey),
      delayMs,
      deferred: tx !== undefined || delayMs > 0,
    };
  };
}
