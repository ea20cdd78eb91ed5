/** Sees which transactions of Drizzle have rolled back. On `pg` and `mysql2`, Drizzle sends `rollback` through the transaction's `execute`. */
import type { ServerDialect } from '@quorate/sql';
import { intercept, noteHandleStatement, realClient, rolledBackHandle } from '@quorate/sql/internal';

/** The members of a database or transaction of Drizzle that its types leave out. */
interface DrizzleHandle {
  readonly session?: unknown;
  /** Each handle has its own, which identifies it behind a proxy too. */
  readonly _?: unknown;
  readonly nestedIndex?: number;
}

/** A statement of Drizzle has chunks. A chunk of text has a `value`, and a parameter also has an `encoder`. */
interface DrizzleFragment {
  readonly queryChunks?: unknown;
  readonly value?: unknown;
  readonly encoder?: unknown;
}

/** The outermost handle around each nested one whose beginning was seen. */
const outermostOf = /* @__PURE__ */ new WeakMap<object, object>();
/** The outermost handle of a running call of `transaction`, in which the nested handle sends its first statement at once. */
let nesting: object | undefined;

/** Wraps methods of the class, because a transaction may roll back before we see its handle. */
export function watchRollbacks(tx: object, dialect: ServerDialect): void {
  if (!isObject((tx as DrizzleHandle).session)) return;
  const [executes, nests] = [ownerOf(tx, 'execute'), ownerOf(tx, 'transaction')];
  if (executes === null || nests === null) return;
  intercept(executes, 'execute', (proceed, [query], receiver) => {
    const { session, _: handle } = Object(receiver) as DrizzleHandle;
    if (isObject(session) && isObject(handle)) {
      if (nesting !== undefined) outermostOf.set(handle, nesting);
      noteHandleStatement(session, handle, dialect, typeof query === 'string' ? query : textOf(query));
    }
    return proceed();
  });
  intercept(nests, 'transaction', (proceed, _, receiver) => {
    nesting = outermost(Object(receiver) as DrizzleHandle);
    try {
      return proceed();
    } finally {
      nesting = undefined;
    }
  });
}

/** Says whether the transaction of `tx` has rolled back. A rollback to a savepoint does not count. */
export function hasRolledBack(tx: object): boolean {
  const { session, nestedIndex } = tx as DrizzleHandle;
  // Between transactions, a proxy may stand for the database itself, which has no index.
  if (!isObject(session) || nestedIndex === undefined) return false;
  const ended = rolledBackHandle(session);
  // Under a test harness that nests the transactions of one session, the outer one is still open.
  return ended !== undefined && ended === (outermost(tx) ?? ended);
}

function outermost({ _: handle, nestedIndex }: DrizzleHandle): object | undefined {
  if (!isObject(handle)) return undefined;
  return nestedIndex === 0 ? handle : outermostOf.get(handle);
}

/** The prototype that defines a method of a handle. */
function ownerOf(tx: object, method: string): object | null {
  let owner = Reflect.getPrototypeOf(realClient(tx, 'execute'));
  while (owner !== null && !Object.hasOwn(owner, method)) owner = Reflect.getPrototypeOf(owner);
  return owner;
}

/** The text of a statement, which may be made of fragments. Parameters and names are left out. */
function textOf(fragment: unknown): string {
  const { queryChunks, value, encoder } = Object(fragment) as DrizzleFragment;
  if (Array.isArray(queryChunks)) return queryChunks.map(textOf).join('');
  return Array.isArray(value) && encoder === undefined ? value.join('') : '';
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null;
}
