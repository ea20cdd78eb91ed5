import type { Trace } from '../core/lineage.js';

/** A node that numbers its own writes. */
export interface Writer {
  readonly name: string;
  /** How far this node has seen a writer, which runs on `member`. */
  traceOf(member: string, name: string): Omit<Trace, 'count'>;
  /** Goes on under a new name, whose numbers nobody has seen. */
  rename(): Promise<void>;
}
