// Draws one race: the options of a queue, its workers, and the story of each id.
//
// A seed has a theme, and leaves out most other things: deaths and blocks excuse much, and would hide the faults of a calm day.
// Stories are short for a similar reason. A later input under the same id would hide the loss of an earlier one.
import { seededRandom } from '@quorate/runtime';

export const DAY_MS = 86_400_000;

/** The behaviour of the function for one input. */
export interface Work {
  readonly lastsMs: number;
  /** `throws` and `blocks` hold for the first call, and the others for every call. */
  readonly does: 'returns' | 'throws' | 'gives up' | 'blocks' | 'kills' | 'gives up, then kills';
  /** In its first call, it replaces itself with this delay. */
  readonly postponesMs?: number;
  /** It ends just after a full second, together with other attempts and with the worker's own timers. */
  readonly endsWithOthers?: boolean;
}

export interface Call {
  readonly type: 'begin' | 'once' | 'replace' | 'cancel' | 'remove' | 'delete' | 'retry';
  readonly work: Work;
  readonly delayMs: number;
  /** The time since the call before it was sent, or was answered if this one `waits`. */
  readonly afterMs: number;
  readonly waits?: boolean;
  readonly usesDate?: boolean;
  /** It has a transaction, which stays open for so long after the call. */
  readonly openMs?: number;
  readonly rollsBack?: boolean;
}

export interface Setup {
  readonly theme: (typeof THEMES)[number] | 'backlog';
  readonly workers: number;
  readonly leaseMs: number;
  /** The share of statements and answers that come late. */
  readonly lateShare: number;
  readonly hasHooks: boolean;
  readonly limit?: {
    readonly option: 'limit' | 'concurrency';
    readonly most: number;
    readonly isKeyed: boolean;
  };
}

export interface Plan {
  readonly setup: Setup;
  readonly stories: readonly (readonly Call[])[];
  /** Each replaces a worker. */
  readonly deployments: readonly { readonly afterMs: number; readonly drainMs: number | 'kill' }[];
}

const THEMES = [
  'edits',
  'edits',
  'failing edits',
  'steady edits',
  'steady twins',
  'deaths',
  'blocks',
  'deployments',
] as const;

/** Steady transactions need `hasRowLocks`: without them they would keep everybody out of the database. */
export function drawPlan(seed: number, hasRowLocks: boolean): Plan {
  const random = seededRandom(seed);
  const oneOf = <const T>(choices: readonly T[]): T => choices[Math.floor(random() * choices.length)] as T;
  const times = <T>(length: number, draw: () => T): T[] => Array.from({ length }, draw);
  const [drawn, leaseMs] = [oneOf(THEMES), oneOf([6_000, 15_000])];
  // The seed itself chooses a backlog, so that the pinned seeds keep their plans.
  const theme = seed % 8 === 7 ? 'backlog' : drawn.startsWith('steady') && !hasRowLocks ? 'edits' : drawn;
  const upTo = (leases: number): number => Math.floor(random() * leases * leaseMs);
  const delay = (): number => oneOf([0, 0, upTo(0.1), upTo(1), DAY_MS]);

  function call(type: Call['type']): Call {
    const does = oneOf(['returns', 'returns', 'returns', 'throws', 'throws', 'gives up'] as const);
    return {
      type,
      work: {
        does,
        endsWithOthers: random() < 0.4,
        lastsMs: upTo(oneOf([0, 0.03, 0.15, 0.4])),
        ...(random() < 0.25 && { postponesMs: delay() }),
      },
      delayMs: delay(),
      usesDate: random() < 0.3,
      afterMs: upTo(oneOf([0, 0.03, 0.3])),
      waits: random() < 0.6,
      ...(random() < 0.4 && { openMs: upTo(hasRowLocks ? 0.1 : 0.003), rollsBack: random() < 0.2 }),
    };
  }
  const plain = (type: Call['type'], does: Work['does'] = 'returns', lastsMs = 0): Call => ({
    type,
    work: { does, lastsMs },
    delayMs: 0,
    afterMs: upTo(0.3),
  });
  const edit = (): Call[] =>
    oneOf<readonly Call['type'][]>([
      ['replace'],
      ['replace'],
      ['replace', 'replace'],
      ['once'],
      ['cancel', 'once'],
      ['cancel', 'replace'],
      ['remove', 'begin'],
      ['delete', 'begin'],
      ['retry'],
      [oneOf(['cancel', 'remove', 'begin'])],
    ]).map(call);
  const edits = (): Call[] => times(oneOf([0, 1, 1, 2]), edit).flat();

  /** Transactions that follow each other for two leases, with hardly a gap or with none. */
  function steady(type: Call['type'], openShare: number): Call[] {
    const [afterMs, rollbackShare] = [leaseMs / 12, oneOf([0, 0, 0.2])];
    return times(24, () => ({
      ...plain(type),
      afterMs,
      openMs: afterMs * openShare,
      rollsBack: random() < rollbackShare,
    }));
  }

  function storiesOfTheme(): Call[][] {
    switch (theme) {
      case 'failing edits':
        return times(10, () => [
          {
            ...plain('begin'),
            afterMs: upTo(1),
            work: { does: 'throws', lastsMs: upTo(0.1), postponesMs: delay(), endsWithOthers: true },
          },
        ]);
      case 'steady edits':
        return [
          [
            plain('begin', 'returns', leaseMs / 2 + upTo(2)),
            { ...plain('begin'), afterMs: leaseMs / 4 },
            ...steady('replace', oneOf([0.7, 0.95, 1.05])),
          ],
        ];
      case 'steady twins':
        return [[{ ...plain('begin'), delayMs: leaseMs / 4 }, ...steady(oneOf(['begin', 'once']), 2.2)]];
      case 'deaths':
        return [
          oneOf([
            [plain('begin', 'kills')],
            [plain('begin', 'gives up, then kills'), { ...plain('retry'), afterMs: leaseMs }],
            [call('begin'), plain('replace', 'kills', upTo(0.5))],
            [plain('begin', 'kills'), { ...call('replace'), afterMs: upTo(4) }],
          ]),
        ];
      case 'backlog':
        // Short tasks wait for few slots, so the end of one claims the next.
        return times(40, () => [
          { ...plain('begin', 'returns', upTo(0.02)), afterMs: upTo(0.05) },
          ...(random() < 0.4 ? edit() : []),
        ]);
      case 'blocks':
        return times(2, () => [plain('begin', 'blocks', upTo(2)), ...edits()]);
      default:
        return [];
    }
  }

  const limit = {
    option: oneOf(['limit', 'concurrency', 'concurrency']),
    most: oneOf([1, 1, 2]),
    isKeyed: random() < 0.6 && theme !== 'backlog',
  };
  const ordinary = (): Call[] => [{ ...call(oneOf(['begin', 'once', 'replace'])), delayMs: 0 }, ...edits()];
  return {
    setup: {
      theme,
      leaseMs,
      workers: oneOf([1, 2, 2, 3]),
      lateShare: oneOf([0, 0.1, 0.4]),
      hasHooks: random() < 0.4 && theme !== 'backlog',
      ...(theme !== 'steady twins' && random() < 0.55 && { limit }),
    },
    stories: [
      ...storiesOfTheme(),
      ...times(
        {
          edits: 12,
          deployments: 10,
          blocks: 6,
          backlog: 2,
          deaths: 3,
          'failing edits': 2,
          'steady edits': 2,
          'steady twins': 0,
        }[theme],
        ordinary,
      ),
    ],
    deployments: times(theme === 'deployments' ? 3 : Number(theme === 'backlog'), () => ({
      afterMs: upTo(0.4),
      drainMs: oneOf([0, 0, upTo(0.3), 'kill']),
    })),
  };
}
