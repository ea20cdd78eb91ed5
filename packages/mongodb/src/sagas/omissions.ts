// Leaves the user's values out of a read: see `omissions.ts` of `@quorate/tcc-saga`.
import { type Omission, RESULT_MARKS } from '@quorate/tcc-saga/internal';
import type { Document } from 'mongodb';

const { result, published, pages, end, tailLength } = RESULT_MARKS;
const fromEnd = (bytes: number): Document => ({
  $max: [0, { $subtract: [{ $strLenBytes: '$state' }, bytes] }],
});

/** The expression for the field `state` without a large result. */
export const STATE_WITHOUT_RESULT: Document = {
  $let: {
    vars: {
      start: { $indexOfBytes: ['$state', result] },
      tail: { $indexOfBytes: ['$state', pages, fromEnd(tailLength)] },
    },
    in: {
      $cond: [
        {
          $and: [
            { $eq: ['$status', 'completed'] },
            {
              $gt: [
                { $min: ['$$start', '$$tail', { $indexOfBytes: ['$state', end, fromEnd(end.length)] }] },
                0,
              ],
            },
            { $lt: [{ $indexOfBytes: ['$state', published, 0, { $max: [0, '$$start'] }] }, 0] },
          ],
        },
        {
          $concat: [
            { $substrBytes: ['$state', 0, '$$start'] },
            { $substrBytes: ['$state', '$$tail', tailLength] },
          ],
        },
        '$state',
      ],
    },
  },
};

/** The fields of a `$set` stage that leaves these parts out. */
export function omitted(omit: Omission | undefined): Document {
  if (omit === undefined) return {};
  if (omit === 'open-input') return { input: { $cond: ['$open', null, '$input'] } };
  return { input: null, ...(omit === 'values' && { state: STATE_WITHOUT_RESULT }) };
}
