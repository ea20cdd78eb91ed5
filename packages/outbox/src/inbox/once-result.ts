/** Whether a message took effect now or had before, with the result of its work. */
export interface OnceResult<R> {
  readonly outcome: 'executed' | 'duplicate';
  /** The work's result; for a duplicate a copy of that of the first run. */
  readonly result: R;
}
