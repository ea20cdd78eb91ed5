/** The place at which each driver takes a statement. See `client-watch.ts`. */
import type { ServerDialect } from '../contract.js';
import { findWatch, intercept, watchOf } from './client-watch.js';
import type { OpenCalls } from './open-calls.js';

type Callback = (error: unknown, ...results: unknown[]) => void;

/** Watches a client of `pg`, or another object whose `query` looks the same. */
export function watchQuery(client: object, dialect: ServerDialect): OpenCalls {
  const watch = watchOf(client, dialect);
  intercept(client, 'query', (proceed, parameters) => {
    watch.keepOrder();
    const [first, last] = [parameters[0], parameters.at(-1)];
    const config = (typeof first === 'string' ? { text: first } : Object(first)) as Record<string, unknown>;
    const text = config['text'] ?? config['sql'];
    const isSubmittable = 'submit' in config;
    if (typeof last !== 'function' && !isSubmittable) return watch.pass(text, proceed);
    if (!watch.note(text)) return proceed();
    watch.hold((error) => {
      if (error && typeof last === 'function') parameters.splice(-1, 1, () => (last as Callback)(error));
      proceed();
    });
    return isSubmittable ? first : undefined;
  });
  return watch.calls;
}

/** Watches a connection of `mysql2`, with or without promises. All its methods end in `addCommand`. */
export function watchMysql(client: object): OpenCalls {
  const connection = Object((client as { readonly connection?: unknown }).connection ?? client) as object;
  if (!('addCommand' in connection)) return watchQuery(client, 'mysql');
  const watch = watchOf(connection, 'mysql');
  intercept(connection, 'addCommand', (proceed, parameters) => {
    watch.keepOrder();
    const command = parameters[0] as { readonly sql?: string; onResult?: Callback };
    if (!watch.note(command.sql)) return proceed();
    watch.hold((error) => {
      const { onResult } = command;
      if (error && onResult) command.onResult = () => onResult(error);
      // Not `proceed`, because the driver replaces the method when the connection is lost.
      (connection as { addCommand(command: object): unknown }).addCommand(command);
    });
    return command;
  });
  return watch.calls;
}

/** A statement of `postgres`. Those of one transaction have the same `handler`. */
interface PostgresQuery {
  readonly handler: object;
  readonly strings: readonly string[];
  readonly tagged: boolean;
  readonly executed: boolean;
  resolve: (result: unknown) => void;
  reject(error: Error): void;
}

/**
 * Watches a transaction of `postgres` 3, which shows its `rollback` to nothing but the class of its statements. Version 4 has
 * `rollback()`, and refuses a late statement by itself.
 */
export function watchPostgres(sql: { unsafe(text: string): unknown }): OpenCalls | undefined {
  if ('rollback' in sql) return undefined;
  // An object without the driver's `types` is a wrapper or a test double, which would take the sample for a statement.
  if (!('types' in sql)) return undefined;
  // A statement that nobody awaits is not sent.
  const sample = sql.unsafe('') as Partial<PostgresQuery>;
  if (typeof sample.handler !== 'function') return undefined;
  intercept(Object.getPrototypeOf(sample) as object, 'handle', (proceed, _, receiver) => {
    const query = receiver as PostgresQuery;
    const watch = findWatch(query.handler);
    if (watch === undefined || query.executed) return proceed();
    const text = query.strings.join('value');
    // An awaited statement gets here after a microtask. The rollback waits as long, so that it overtakes none.
    if (!watch.note(text)) {
      if (!text.startsWith('rollback') || !query.tagged) return proceed();
      queueMicrotask(proceed);
      return undefined;
    }
    watch.hold((error) => {
      if (error) query.resolve = () => query.reject(error);
      proceed();
    });
    return undefined;
  });
  return watchOf(sample.handler, 'postgres').calls;
}
