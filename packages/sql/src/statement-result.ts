/** The result of one statement, as a driver gives it. */
export interface StatementResult {
  readonly rows: readonly unknown[];
  /**
   * Rows returned, inserted, updated or deleted; null after a statement that has no such number. Without it the number of
   * `rows` counts, and where there are none, code that needs the number gets a `MissingRowCountError`.
   */
  readonly rowCount?: number | null | undefined;
  readonly command?: string | undefined;
}
