/**
 * The command `quorate replica`, which shows, backs up and restores the store of a node, and changes the members of its group.
 *
 * @packageDocumentation
 */
import type { ReplicaStore, StoredLog } from '@quorate/replication-adapters';
import {
  backup,
  type BackupStorage,
  listBackups,
  pruneBackups,
  restore,
  verifyBackup,
} from '@quorate/replication-adapters/backup';
import { integerOption, InvalidOptionError } from '@quorate/runtime';
import {
  beginsWithDate,
  type CliCommand,
  type CliOption,
  type CliOutput,
  runCli,
} from '@quorate/runtime/internal/cli';
import { latestBackup, listSeries } from './backup/series.js';
import { whyIncomplete } from './backup/source.js';
import { MEMBERS_COMMAND } from './cli/members.js';
import { BACKUP_FLAGS, STORE_FLAGS, withBackups, withStore } from './cli/places.js';
import { formatToken } from './core/position.js';
import { notesOf } from './log/notes.js';

type Flags = Readonly<Record<string, string>>;
type ProgressListener = (progress: { readonly seq: number; readonly last: number }) => void;

const STORE: Readonly<Record<string, CliOption>> = {
  ...STORE_FLAGS,
  database: { help: '', ...STORE_FLAGS['database'], required: true, env: 'DATABASE_URL' },
};
const QUIET: CliOption = { help: 'prints no progress' };
const KEEP_NEEDS_FULL =
  '--keep counts full backups, and a backup without --full adds to the last one. Pass --full regularly, or nothing is ever deleted';

/** Runs the command, and resolves with its exit code. Progress goes to standard error. */
export function main(
  args: readonly string[],
  output: CliOutput = { out: console.log, error: console.error },
): Promise<number> {
  return runCli('quorate replica', commands(output), args, output);
}

function commands({ error }: CliOutput): Readonly<Record<string, CliCommand>> {
  /** At most one line for each percent. */
  const progress = (what: string, { quiet, json }: Flags): ProgressListener => {
    let shown = -1;
    return ({ seq, last }) => {
      const percent = Math.floor((100 * seq) / Math.max(1, last));
      if (quiet !== undefined || percent === shown) return;
      shown = percent;
      const line = `${what}: ${String(percent)}% (entry ${String(seq)} of ${String(last)})`;
      error(json === undefined ? line : JSON.stringify({ seq, last }));
    };
  };
  return {
    status: {
      summary: "Shows whether a node's store is complete, its members, and with --backups its last backup.",
      options: {
        ...STORE,
        ...BACKUP_FLAGS,
        backups: { help: '', ...BACKUP_FLAGS['backups'], required: false },
      },
      async run(flags) {
        const status = describe(await withStore(flags, (store) => store.load()));
        if (flags['backups'] === undefined) return status;
        const { finished, points } = await withBackups(flags, async (storage) => ({
          finished: (await listSeries(storage)).flatMap((series) => series.points).length,
          points: await listBackups(storage),
        }));
        const last = points.at(-1);
        return {
          ...status,
          backups: points.length,
          ...(finished > points.length && { damagedBackups: finished - points.length }),
          ...(last && { lastBackup: { ...last, at: last.at.toISOString() } }),
        };
      },
    },
    members: MEMBERS_COMMAND,
    backup: {
      summary:
        "Backs up a node's store while it is in use: what is new since the last backup, or everything.",
      options: {
        ...STORE,
        ...BACKUP_FLAGS,
        full: { help: 'begins a new full backup' },
        force: { help: 'also if the store is behind the latest backup, because the group has lost writes' },
        keep: {
          value: 'COUNT',
          kind: 'number',
          help: 'afterwards deletes all but this many full backups with their additions; only --full begins another',
        },
        quiet: QUIET,
      },
      run(flags) {
        const keep =
          flags['keep'] === undefined
            ? undefined
            : integerOption('--keep', Number(flags['keep']), { min: 1 });
        const options = {
          full: flags['full'] !== undefined,
          force: flags['force'] !== undefined,
          onProgress: progress('backup', flags),
        };
        return withBackups(flags, async (storage) => {
          const point = await withStore(flags, (store) => backup(store, storage, options));
          if (keep !== undefined) await pruneBackups(storage, { keep });
          const needsFull = keep !== undefined && !options.full;
          return { ...point, at: point.at.toISOString(), ...(needsFull && { note: KEEP_NEEDS_FULL }) };
        });
      },
    },
    verify: {
      summary: 'Reads and checks the last backup; with --database, also compares it with the store.',
      options: { ...STORE_FLAGS, ...BACKUP_FLAGS, quiet: QUIET },
      run: (flags) =>
        withBackups(flags, async (storage) => {
          const verify = (live?: ReplicaStore) =>
            verifyBackup(storage, live, { onProgress: progress('verify', flags) });
          return { ...(await (flags['database'] === undefined ? verify() : withStore(flags, verify))) };
        }),
    },
    restore: {
      summary:
        'Restores a backup into an empty store.\n' +
        'Then start the group with this store on one node, and empty stores on the others. Run it again after an interruption.',
      options: {
        ...STORE,
        ...BACKUP_FLAGS,
        to: {
          value: 'PLACE',
          kind: 'filter',
          help: 'a position, or a time such as 2026-12-17T22:10:00Z; the last backup without it',
        },
        quiet: QUIET,
      },
      run(flags) {
        const { to } = flags;
        const options = {
          ...(to !== undefined && { to: placeOf(to) }),
          onProgress: progress('restore', flags),
        };
        return withBackups(flags, async (storage) => {
          if (flags['name'] === undefined)
            await checkDefaultName(
              storage,
              flags['quiet'] === undefined && flags['json'] === undefined ? error : undefined,
            );
          const restored = await withStore(flags, (store) => restore(storage, store, options), {
            mayBeNew: true,
          });
          return { ...restored, name: flags['name'] ?? 'default' };
        });
      },
    },
  };
}

/** A service that opens its store under another name than that of the restore would start empty, without an error. */
async function checkDefaultName(
  storage: BackupStorage,
  warn: ((line: string) => void) | undefined,
): Promise<void> {
  const latest = await latestBackup(storage, await listSeries(storage));
  if (latest === undefined) return;
  const { copyName } = latest.point;
  if (copyName === undefined)
    warn?.('restoring into the store "default"; if the service names its store, pass --name');
  else if (copyName !== 'default')
    throw new InvalidOptionError(
      '--name',
      undefined,
      `the name under which the service opens its store; the backup was made from ${JSON.stringify(copyName)}`,
    );
}

function describe(head: StoredLog): Readonly<Record<string, unknown>> {
  const { group, lineage, completeAt } = notesOf(head);
  const { roster, origin } = lineage ?? {};
  const last = head.last?.seq ?? 0;
  const why = last === 0 ? 'is empty' : whyIncomplete(head);
  return {
    ...(group !== undefined && { group }),
    ...(origin !== undefined && { origin: origin.id }),
    position: formatToken(head.last ?? { epoch: 0, seq: 0 }),
    complete: why === undefined,
    ...(why !== undefined && { reason: `the store ${why}` }),
    ...(last < completeAt && { progress: Math.floor((100 * last) / completeAt) / 100 }),
    ...(lineage?.partial === true && { partial: true }),
    ...(roster !== undefined && { members: roster.sets[0] }),
    ...(roster?.change !== undefined && { changingTo: roster.change.to }),
  };
}

/** A time without a zone would mean another moment on each machine. */
function placeOf(to: string): string | Date {
  if (!/^\d{4}-/.test(to)) return to;
  const time = new Date(to);
  if (beginsWithDate(to) && /T.*(?:Z|[+-]\d\d:\d\d)$/.test(to) && !Number.isNaN(time.getTime())) return time;
  throw new InvalidOptionError(
    '--to',
    to,
    'a position, or a time with its zone, such as 2026-12-17T22:10:00Z',
  );
}
