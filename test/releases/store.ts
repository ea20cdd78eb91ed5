// A store is one kind of stored data: how a release writes it, and what a later one must find.
//
// `write` runs inside the tree of a release, so these files import packages dynamically and use only what that release had.
import { sleep, systemRuntime } from '@quorate/runtime';
import type { Dialect, Migration, MigrationSet } from '@quorate/sql';
import type { Site } from './site.js';

export interface Store<Note = never> {
  readonly name: string;
  /** The number of the first release that has it. @defaultValue 1 */
  readonly since?: number;
  /** The data holds times of a server's clock, which are moved to the present before it is read. */
  readonly serverTimes?: boolean;
  /** Only its golden files are read. The tests of other parsers and schemas, which write stores anew, leave it out. */
  readonly goldenOnly?: boolean;
  /** Leaves work half done. The result, which must survive JSON, is passed to `read`. */
  write(site: Site): Promise<unknown>;
  /** Asserts the values, and carries the work on. */
  read(site: Site, note: Note): Promise<void>;
}

export const DIALECTS = ['postgres', 'mysql', 'sqlite'] as const;
export const DATABASES = [...DIALECTS, 'mongodb'] as const;
export type Database = (typeof DATABASES)[number];
export const SERVERS = ['postgres', 'mysql'] as const;
export const HOUR_MS = 3_600_000;
/** A value that a careless conversion would change. */
export const ORDER = {
  customer: 'Zoë "Z" O\'Neil \\ 🧾',
  lines: [{ sku: 'a-1', price: 19.99 }],
  note: null,
  end: '\u0000',
};

/** The release from which a part runs on a dialect, if the first release had it on these. */
export const sinceOn = (dialect: Dialect, ...first: Dialect[]): number => (first.includes(dialect) ? 1 : 2);

/** The export `<stem>Schema`. The first release exported only the list of migrations, and its README gave the name. */
export function schemaOf(exports: object, stem: string, name: string): MigrationSet {
  const all = exports as Record<string, unknown>;
  return (
    (all[`${stem}Schema`] as MigrationSet | undefined) ?? {
      name,
      migrations: all[`${stem}Migrations`] as Migration[],
    }
  );
}

export async function until(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
  const limitMs = systemRuntime.monotonic() + 120_000;
  while (!(await condition())) {
    if (systemRuntime.monotonic() > limitMs) throw new Error(`gave up waiting for ${what}`);
    await sleep(systemRuntime, 10);
  }
}

/** A real stack trace would put the writer's paths into the golden files. */
export const FRAME = 'at run (jobs.js:1:1)';
export const withFixedStack = (error: Error): Error =>
  Object.assign(error, { stack: `${String(error)}\n    ${FRAME}` });

export const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
export const text = (bytes: Uint8Array | undefined): string | undefined =>
  bytes && Buffer.from(bytes).toString();
