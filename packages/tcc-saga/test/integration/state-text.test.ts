// The marks by which statements read and change a state agree with `JSON.parse`, also when a user's values contain them.
import Database from 'better-sqlite3';
import * as fc from 'fast-check';
import { afterAll, expect, it } from 'vitest';
import type { SagaRecord } from '../../src/core/saga.js';
import { stateWithoutResult } from '../../src/stores/omissions.js';
import { pagedRecord } from '../../src/stores/pages.js';
import { DIALECTS } from '../../src/stores/sql/portable-dialects.js';
import { stateWith } from '../../src/stores/sql/sql-lines.js';
import * as marks from '../../src/stores/state-text.js';
import { stateOf } from '../../src/stores/store.js';

const db = new Database(':memory:');
afterAll(() => void db.close());
const edited = (expression: string, state: string) =>
  db
    .prepare(`select ${expression} from (select ? as state, 'completed' as status)`)
    .pluck()
    .get(state) as string;

const text = fc.oneof(
  fc.string({ unit: 'binary' }),
  fc.constantFrom(
    marks.seedMark('other'),
    marks.waitMark('poll'),
    marks.stateEnd('limit'),
    marks.stateEnd('woken'),
    marks.SPARED_START,
    marks.ERROR_MARK,
    ...marks.TIE_MARKS,
    ...Object.values(marks.RESULT_MARKS).map(String),
  ),
);
const lookalike = fc.constantFrom<unknown>(
  { a: 1, waitsFor: 'limit' },
  { a: 1, result: { output: 1 }, pages: 1, recent: [] },
  { spared: true, parent: 'x', error: 'x', published: {} },
);

const states = (value: fc.Arbitrary<unknown>) =>
  fc
    .record(
      {
        labels: fc.record({ name: text }),
        parent: text,
        continuedAs: text,
        waitsFor: fc.constantFrom('limit', 'poll'),
        published: fc.record({ output: value }),
        result: fc.record({ output: value }),
        steps: fc.record({ run: fc.record({ output: value, error: text }, { requiredKeys: [] }) }),
      },
      { requiredKeys: [] },
    )
    .map((fields) =>
      stateOf(pagedRecord({ status: 'running', seed: 'own', steps: {}, ...fields } as SagaRecord)),
    );

it.each([
  ['exactly, whatever strings a user stores', text, true],
  ['at least, whatever objects a user stores', lookalike, false],
])('finds the states that have a field %s', async (_, value, isExact) => {
  await fc.assert(
    fc.property(states(value), (state) => {
      const parsed = JSON.parse(state) as SagaRecord & { recent: [string, object][] };
      const cases: [readonly string[], boolean][] = [
        [[marks.seedMark('own')], parsed.seed === 'own'],
        [[marks.seedMark('other')], parsed.seed === 'other'],
        [[marks.waitMark('limit')], parsed.waitsFor === 'limit'],
        [[marks.waitMark('poll')], parsed.waitsFor === 'poll'],
        [marks.TIE_MARKS, 'parent' in parsed || 'continuedAs' in parsed],
        [[marks.ERROR_MARK], parsed.recent.some(([, step]) => 'error' in step)],
      ];
      for (const [some, hasField] of cases.filter(([, has]) => has || isExact))
        expect(some.some((mark) => state.includes(mark))).toBe(hasField);
    }),
  );
});

it('changes only the field that an edit names', async () => {
  await fc.assert(
    fc.property(states(fc.oneof(text, lookalike)), (state) => {
      const parsed = JSON.parse(state) as { recent: unknown[] };
      expect(JSON.parse(edited(DIALECTS.sqlite.spared, state))).toEqual({ ...parsed, spared: true });

      const parked = edited(stateWith('sqlite', 'limit'), state);
      const woken = edited(stateWith('sqlite', 'woken'), parked);
      expect(JSON.parse(parked)).toEqual({ ...parsed, waitsFor: 'limit' });
      expect(JSON.parse(woken)).toEqual({ ...parsed, waitsFor: 'woken' });
      expect(edited(stateWith('sqlite', 'limit'), woken)).toBe(parked);

      const isCut = parsed.recent.length === 0 && !('published' in parsed);
      expect(JSON.parse(edited(stateWithoutResult('sqlite'), state))).toEqual(
        isCut ? { ...parsed, result: undefined } : parsed,
      );
    }),
    { numRuns: 300 },
  );
});
