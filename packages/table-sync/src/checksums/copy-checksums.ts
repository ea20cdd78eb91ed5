/** The copy's side of a comparison: a snapshot at a known position, which is scanned while later batches are stored. */
import { abortable, deferred, errorCode, systemRuntime } from '@quorate/runtime';
import { settleWithin } from '@quorate/runtime/internal';
import { isLockTimeout, type SqlDatabase, type SqlRow, type SqlTransaction } from '@quorate/sql';
import { SCAN_SETTINGS, sumRows } from '@quorate/sql/internal';
import type { SourceTable, TargetCall } from '../contract.js';
import { useExactText, verb } from '../tables/statements.js';
import { hashOfTexts } from '../tables/table-hashes.js';
import { readStamp } from '../tables/table-layout.js';
import type { Table } from '../tables/table.js';
import { comparedTexts } from './compared-texts.js';
import type { COMPARE, Comparable, CompareAnswer, CompareRequest } from './requests.js';

/** The tables of a target. */
export interface CopyCatalog {
  /** As the last batch found them. */
  definitions(): Required<CompareAnswer>['definitions'];
  read(tx: SqlTransaction, source: SourceTable): Promise<Table | undefined>;
}

/** A run's rows in `sync_position`. */
interface Records {
  position(tx: SqlTransaction, name: string): Promise<string | undefined>;
  read(name: string, call: TargetCall): Promise<string | undefined>;
  save(name: string, text: string, call: TargetCall): Promise<void>;
}

type Begin = Extract<CompareRequest, { step: 'begin' }>;

const POLL_MS = 1_000;
/** MySQL reads a whole table in one statement. */
const STATEMENT_MS = 3_600_000;

/** Answers the requests of comparisons. Each run has at most one scan. */
export function copyChecksums(
  db: SqlDatabase,
  catalog: CopyCatalog,
  records: Records,
): Required<Comparable>[typeof COMPARE] {
  const scans = new Map<string, { id: string; sum: Promise<string | undefined>; stop: AbortController }>();

  async function scan(
    name: string,
    { table: source, types, position }: Begin,
    { signal, timeoutMs }: TargetCall,
    onSnapshot: (answer: CompareAnswer) => void,
  ): Promise<string | undefined> {
    const limits = { signal, retry: 0, statementTimeoutMs: STATEMENT_MS, idleTimeoutMs: timeoutMs };
    const found = await db.transaction(
      async (tx) => {
        if ((await records.position(tx, name)) !== position) return undefined;
        await useExactText(tx);
        if (tx.dialect === 'postgres') await tx.query(SCAN_SETTINGS);
        const table = await releasingLocks(tx, (inner) => catalog.read(inner, source));
        if (table === undefined) return undefined;
        const columns = source.columns.map((wanted) =>
          [...table.key, ...table.writable].find((column) => column.name === wanted),
        );
        onSnapshot({ columns });
        const texts = source.columns.flatMap(
          (column, at) => comparedTexts(column, types[at] ?? '', columns[at])?.copy ?? [],
        );
        return { table, sum: await sumOf(tx, table, hashOfTexts(tx.dialect, texts)) };
      },
      { ...limits, isolation: 'repeatable read' },
    );
    if (found?.table.dialect !== 'postgres') return found?.sum;
    // A table that was rewritten between two statements looks empty in the snapshot.
    const stamp = await db.transaction((tx) => readStamp(tx, [found.table.path]), limits);
    return stamp === found.table.layout.stamp ? found.sum : undefined;
  }

  function begin(name: string, request: Begin, call: TargetCall): Promise<CompareAnswer> {
    const [stop, begun] = [new AbortController(), deferred<CompareAnswer>()];
    const sum = scan(name, request, { ...call, signal: stop.signal }, begun.resolve).catch(
      (error: unknown) => {
        if (isLockTimeout(error)) return undefined;
        throw error;
      },
    );
    scans.get(name)?.stop.abort();
    scans.set(name, { id: request.id, sum, stop });
    return abortable(Promise.race([begun.promise, sum.then(() => ({}))]), call.signal);
  }

  async function isMissing(id: string, { signal }: TargetCall): Promise<boolean> {
    for (const names of readingsOf(id)) {
      const source = { id, ...names, key: [], columns: [] };
      const found = await db.transaction((tx) => catalog.read(tx, source), { signal }).catch(errorCode);
      if (found !== 'TABLE_MISSING') return false;
    }
    return true;
  }

  return async (name, request, call) => {
    if (request.step === 'find') return { isMissing: await isMissing(request.id, call) };
    if (request.step === 'definitions') return { definitions: catalog.definitions() };
    if (request.step === 'load') return { saved: await records.read(name, call) };
    if (request.step === 'save') return records.save(name, request.text, call).then(() => ({}));
    if (request.step === 'begin') return begin(name, request, call);
    const running = scans.get(name);
    if (running?.id !== request.id) return {};
    if (request.step === 'result')
      return (await settleWithin(systemRuntime, Math.min(POLL_MS, call.timeoutMs / 2), running.sum))
        ? { sum: await running.sum }
        : { isRunning: true };
    running.stop.abort();
    scans.delete(name);
    return {};
  };
}

/** The tables that an `id` can stand for, because a dot may also be part of a name. */
function readingsOf(id: string): Pick<SourceTable, 'schema' | 'name'>[] {
  return id.split('.').map((_, at, parts) => ({
    schema: at === 0 ? 'public' : parts.slice(0, at).join('.'),
    name: parts.slice(at).join('.'),
  }));
}

async function sumOf(tx: SqlTransaction, { scope, layout }: Table, hash: string): Promise<string> {
  if (tx.dialect === 'mysql') {
    const { rows } = await tx.query(
      `${verb('mysql', 'select')} concat(count(*), ':', coalesce(sum(${hash}), 0)) as total from ${scope}`,
    );
    return String(rows[0]?.['total']);
  }
  const step = async (statement: (bind: (text: string) => string) => string): Promise<SqlRow | undefined> => {
    const values: string[] = [];
    const text = statement((value) => `$${values.push(value)}::text`);
    return (await releasingLocks(tx, (inner) => inner.query(text, values))).rows[0];
  };
  return sumRows({ oid: layout.id, from: scope, where: 'true', hash }, step, systemRuntime);
}

/** Reads in a savepoint that is rolled back, because only that frees a table before the end of the transaction. */
async function releasingLocks<T>(
  tx: SqlTransaction,
  work: (inner: SqlTransaction) => Promise<T>,
): Promise<T> {
  const rollback = new Error('the savepoint is no longer needed');
  let result: T | undefined;
  try {
    await tx.savepoint(async (inner) => {
      result = await work(inner);
      throw rollback;
    });
  } catch (error) {
    if (error !== rollback) throw error;
  }
  return result as T;
}
