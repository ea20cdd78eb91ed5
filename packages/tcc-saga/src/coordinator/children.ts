/** The ties between function sagas: a parent and its children, and a run and the one that goes on in its place. */
import { describeValue } from '@quorate/runtime/internal';
import type { Dialect, SqlConnection, SqlTransaction } from '@quorate/sql';
import type { SagaRecord, StepResult } from '../core/saga.js';
import { forcedOf, keysIn, readMail, repeatsIn, type StoredMessage } from '../stores/mail.js';
import {
  type BeginRow,
  type InstanceRecord,
  MAX_MESSAGES,
  NO_LIMIT,
  type Store,
  type StoredInstance,
} from '../stores/store.js';

/** The number of queries after which a walk leaves a shortcut. */
const LONG_WALK = 8;
/** Keeps a post of several messages far below the 16 MB of MariaDB and MongoDB. */
const POST_CHARACTERS = 1_000_000;

/** The way from one id to the latest run. */
interface Walk {
  readonly from: string;
  readonly at: string;
  /** Set once it has taken a shortcut: the next run, for the case that the shortcut's row is gone. */
  readonly otherwise?: string;
  readonly hasJumped?: boolean;
}

/**
 * The latest run of each of these sagas, by the given id. One that is gone is left out. Each run of a loop names the first, and the
 * first names a recent one, so the number of queries does not grow with the loop. A loop that an earlier release began has no such
 * shortcuts, and gets one here.
 */
export async function latestRuns(
  store: Store,
  ids: readonly string[],
  tx?: SqlConnection<Dialect>,
): Promise<Map<string, StoredInstance>> {
  const latest = new Map<string, StoredInstance>();
  const read = new Map<string, StoredInstance>();
  const far: string[] = [];
  let walks = ids.map((id): Walk => ({ from: id, at: id }));
  for (let hops = 0; walks.length > 0; hops++) {
    if (hops === LONG_WALK && tx === undefined) far.push(...walks.map(({ from }) => from));
    const unread = [...new Set(walks.map(({ at }) => at))].filter((id) => !read.has(id));
    if (unread.length > 0)
      for (const found of await store.find({ ids: unread, limit: unread.length }, tx))
        read.set(found.id, found);
    walks = walks.flatMap(({ from, at, otherwise, hasJumped = false }): Walk[] => {
      const found = read.get(at);
      if (found === undefined) return otherwise === undefined ? [] : [{ from, at: otherwise, hasJumped }];
      const { continuedAs, firstRun, recentRun } = found.record as SagaRecord;
      if (continuedAs === undefined) {
        latest.set(from, found);
        return [];
      }
      const shortcut = recentRun ?? (hasJumped ? undefined : firstRun);
      if (shortcut === undefined) return [{ from, at: continuedAs, hasJumped }];
      return [{ from, at: shortcut, otherwise: continuedAs, hasJumped: true }];
    });
  }
  for (const from of far) {
    const run = latest.get(from);
    if (run !== undefined) await noteRecentRun(store, from, run.id);
  }
  return latest;
}

/** Notes a recent run in the first run of its loop. It has no transaction in common with the run, whose lock senders take last. */
export async function noteRecentRun(store: Store, firstRun: string, recentRun: string): Promise<void> {
  try {
    const [first] = await store.find({ ids: [firstRun], limit: 1 });
    if (first === undefined) return;
    const record: InstanceRecord & Pick<SagaRecord, 'recentRun'> = { ...first.record, recentRun };
    await store.amendEnded(firstRun, record);
  } catch {
    // Without the note, the way to the latest run is only longer.
  }
}

/** The end of a child as the result of its parent's step. */
export function resultOfChild({ id, record, mail }: StoredInstance): StepResult {
  const { status, reason, thrown, result } = record as SagaRecord;
  if (status === 'completed') return { outcome: 'succeeded', ...result };
  const forced = forcedOf(readMail(mail));
  const how =
    forced === undefined ? `compensated: ${thrown ?? String(reason)}` : `ended by force: ${forced.why}`;
  const error = `the child saga ${describeValue(id)} was ${how}`;
  return { outcome: 'refused', error, retryMs: 0 };
}

/** Cancels a child, unless it has ended, turns back already or has been asked to. It follows one that goes on as a new run meanwhile. */
export async function cancelChild(
  store: Store,
  child: StoredInstance,
  by: string,
  atMs: number,
): Promise<void> {
  const { id, endedMs, record, mail } = child;
  if (endedMs !== undefined || record.reason !== undefined) return;
  if (readMail(mail).some(({ order }) => order?.type === 'cancel')) return;
  const message: StoredMessage = { atMs, by, order: { type: 'cancel' } };
  if (await store.post(undefined, id, JSON.stringify(message), NO_LIMIT)) return;
  const next = (await latestRuns(store, [id])).get(id);
  if (next !== undefined && next.id !== id) await cancelChild(store, next, by, atMs);
}

/**
 * Begins the next run in the transaction that ends this one. It gets the signals that were not `taken`, any cancellation, and the
 * latest dedupe keys. They are read again here, where the row is locked and no more can come.
 */
export async function beginNextRun(
  store: Store,
  tx: SqlTransaction,
  id: string,
  next: BeginRow,
  taken: ReadonlySet<number>,
  steps: SagaRecord['steps'],
): Promise<void> {
  await store.beginIn(tx, next);
  const [ended] = await store.find({ ids: [id], limit: 1 }, tx);
  const mail = readMail(ended?.mail ?? '');
  const repeats = repeatsIn(mail);
  const open = mail.filter(({ signal, order }, at) =>
    signal === undefined ? order?.type === 'cancel' : !taken.has(at) && !repeats.has(at),
  );
  const stillOpen = new Set(keysIn(open));
  const earlierKeys = [...new Set(keysIn(mail))].filter((key) => !stillOpen.has(key)).slice(-MAX_MESSAGES);
  if (earlierKeys.length > 0)
    open.unshift({
      atMs: Math.floor(ended?.endedMs ?? 0),
      earlierKeys,
      ...repliesOf(earlierKeys, id, mail, steps),
    });
  const lines = open.map((message) => JSON.stringify(message));
  for (const text of store.postsMany === true ? joined(lines) : lines)
    await store.post(tx, next.id, text, NO_LIMIT);
}

/** Joins lines in their order. A text is longer than `POST_CHARACTERS` only if it is a single line. */
function joined(lines: readonly string[]): string[] {
  const texts: string[] = [];
  for (const line of lines) {
    const last = texts.at(-1);
    if (last === undefined || last.length + line.length >= POST_CHARACTERS) texts.push(line);
    else texts[texts.length - 1] = `${last}\n${line}`;
  }
  return texts;
}

/** Notes which run has the reply to each of these keys: the one with this id, mail and steps, or an earlier one. */
function repliesOf(
  keys: readonly string[],
  id: string,
  mail: readonly StoredMessage[],
  steps: SagaRecord['steps'],
): Pick<StoredMessage, 'repliedIn'> {
  const own = new Set(Object.values(steps).map(({ reply, message = -1 }) => reply && mail[message]?.key));
  const runs = keys.flatMap((key): [string, string][] => {
    const run = own.has(key) ? id : mail[0]?.repliedIn?.[key];
    return run === undefined ? [] : [[key, run]];
  });
  return runs.length === 0 ? {} : { repliedIn: Object.fromEntries(runs) };
}
