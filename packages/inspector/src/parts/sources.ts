// Asks several nodes at once. One that fails or is silent becomes a row that says so, and hides no other.
import { abortable, deadline, describeError, type Runtime, systemRuntime } from '@quorate/runtime';
import type { PanelRow } from '../panel.js';

/** For each node by its name, a function that tells its status: `() => node.status()`, or a request to another process. */
export type Sources<T> = Readonly<Record<string, (signal: AbortSignal) => T | Promise<T>>>;

/** Options of panels that ask other processes. */
export interface SourceOptions {
  /** How long an answer may take, in milliseconds. After that its row says that there was none. @defaultValue 1_000 */
  readonly timeoutMs?: number;
  /** @defaultValue systemRuntime */
  readonly runtime?: Runtime;
}

/** The answers by name, and for each of the others a row with its name in `column` and a `trouble`. */
export async function askAll<T>(
  sources: Sources<T>,
  column: string,
  { timeoutMs = 1_000, runtime = systemRuntime }: SourceOptions,
): Promise<{ answers: [string, T][]; failures: PanelRow[] }> {
  const answers: [string, T][] = [];
  const failures: PanelRow[] = [];
  await Promise.all(
    Object.entries(sources).map(async ([id, ask]) => {
      using limit = deadline(runtime, timeoutMs);
      try {
        answers.push([id, await abortable(Promise.resolve(ask(limit.signal)), limit.signal)]);
      } catch (error) {
        const trouble = limit.signal.aborted ? `no answer within ${timeoutMs} ms` : describeError(error);
        failures.push({ id, cells: { [column]: id, trouble }, detail: trouble, alert: true });
      }
    }),
  );
  return { answers, failures };
}

/** Keeps rows in their places, whoever answers first. */
export function byId(a: PanelRow, b: PanelRow): number {
  return a.id.localeCompare(b.id);
}
