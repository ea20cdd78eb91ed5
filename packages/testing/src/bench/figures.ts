import { appendFileSync } from 'node:fs';

/** The figures of a table: for each row, by its name, the cells by the names of their columns. */
export type Rows = Readonly<Record<string, Readonly<Record<string, string | number>>>>;

/** Hands a finding to `npm run bench`, which names a file for them. */
function record(finding: object): void {
  const file = process.env['BENCH_FINDINGS'];
  if (file !== undefined) appendFileSync(file, `${JSON.stringify(finding)}\n`);
}

/** Shows a table of figures, and records it for the benchmark's page. */
export function reportTable(title: string, rows: Rows): void {
  console.log(`\n${title}`);
  console.table(rows);
  record({ title, rows });
}

/** The same for a sentence, such as a limit that was measured. Advice to whoever runs the benchmark goes to `console.error`. */
export function reportNote(note: string): void {
  console.log(note);
  record({ note });
}

/** Records the version of a server that was started. */
export function recordServer(server: string, version: string): void {
  record({ server, version });
}

/** Records the version of a library that the workspace does not depend on. */
export function recordLibrary(library: string, version: string): void {
  record({ library, version });
}
