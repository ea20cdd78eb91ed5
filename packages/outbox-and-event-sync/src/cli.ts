import {
  createOutbox,
  discardDead,
  findMessages,
  type FoundMessage,
  inboxSchema,
  listDead,
  outboxSchema,
  redrive,
} from '@quorate/outbox-and-event-sync';
import { InvalidOptionError } from '@quorate/runtime';
import { type CliCommand, type CliOption, type CliOutput, runCli } from '@quorate/runtime/cli';
import { type Dialect, migrate, type SqlDatabase } from '@quorate/sql';
import { NEVER, runPlain } from './plain-sql.js';

const database: CliOption = {
  value: 'URL',
  help: 'postgres://…, mysql://… or the file of an SQLite database; DATABASE_URL by default',
};
const topic: CliOption = { value: 'TOPIC', help: 'only messages of this topic' };

const status: CliCommand = {
  summary: 'Counts messages, and shows how old the oldest is and which relays are alive.',
  options: { database },
  run: (values) =>
    withDatabase(values, async (db) => {
      const { relays, ...counts } = await createOutbox().status(db);
      return { ...counts, relays: relays.join(', ') };
    }),
};

const list: CliCommand = {
  summary: 'Lists messages that are not published, the oldest first.',
  options: {
    database,
    topic,
    state: { value: 'STATE', help: 'waiting, blocked, scheduled or dead' },
    key: { value: 'KEY', help: 'only messages of this key' },
    content: { value: 'TEXT', help: 'only messages whose payload contains this' },
    limit: { value: 'NUMBER', help: 'how many at most, 100 by default' },
  },
  run: ({ state, key, content, limit, ...values }) =>
    withDatabase(values, async (db) => {
      const found = await findMessages(db, {
        topic: values['topic'],
        state: state as FoundMessage['state'] | undefined,
        key,
        content,
        limit: limit === undefined ? undefined : Number(limit),
      });
      if (values['json'] === undefined) return table(found);
      return Object.fromEntries(
        found.map(({ id, state: is, topic: of, key: by, attempts, reason }) => [
          id,
          {
            state: is,
            topic: of,
            key: by,
            ...(attempts > 0 ? { attempts } : {}),
            ...(reason ? { reason } : {}),
          },
        ]),
      );
    }),
};

const id: CliOption = { value: 'ID', required: true, help: 'the id of the message, as list shows it' };

const show: CliCommand = {
  summary: 'Shows all of one message.',
  options: { database, id },
  run: (values) =>
    withDatabase(values, async (db) => {
      const { createdAt, ...message } = await one(db, values['id']);
      return { ...message, createdAt: new Date(createdAt).toISOString() };
    }),
};

const retry: CliCommand = {
  summary: 'Puts a dead message back to its place, so that it is tried again and its key goes on.',
  options: { database, id },
  run: (values) => onDead(values, redrive, 'retried'),
};

const skip: CliCommand = {
  summary: 'Deletes a dead message for good, so that its key goes on without it.',
  options: { database, id },
  run: (values) => onDead(values, discardDead, 'deleted'),
};

const replay: CliCommand = {
  summary:
    'Tries all failed messages again now, as after an outage: dead ones, and those that wait for an attempt.',
  options: { database, topic },
  run: (values) =>
    withDatabase(values, async (db) => {
      const wanted = values['topic'] === undefined ? {} : { topic: values['topic'] };
      let replayed = await endBackoff(db, values['topic']);
      let page = await listDead(db, wanted);
      // Each page begins after the last, so this ends even if the messages die again at once.
      for (let after = page.at(-1); after !== undefined; after = page.at(-1)) {
        replayed += await redrive(
          db,
          page.map((message) => message.id),
        );
        page = await listDead(db, { ...wanted, after });
      }
      return { replayed };
    }),
};

const migrateTables: CliCommand = {
  summary: 'Makes the tables of outbox and inbox, or brings them to this version. Messages that wait stay.',
  options: { database },
  run: (values) =>
    withDatabase(values, async (db) => {
      const outbox = await migrate(db, outboxSchema);
      const inbox = await migrate(db, inboxSchema);
      return { applied: outbox.applied.length + inbox.applied.length };
    }),
};

/** The command `quorate-outbox`. Resolves with the exit code. */
export function main(args: readonly string[], output?: CliOutput): Promise<number> {
  return runCli(
    'quorate-outbox',
    { status, list, show, retry, skip, replay, migrate: migrateTables },
    args,
    output,
  );
}

type Values = Readonly<Record<string, string>>;

/** Ends the wait of messages for their next attempt, and returns their number. A dead message keeps its key blocked. */
async function endBackoff(db: SqlDatabase<Dialect>, topic: string | undefined): Promise<number> {
  const [never, parameter] = db.dialect === 'postgres' ? [`'infinity'`, '$1'] : [NEVER, '?'];
  const text = `delete from outbox_key_block where until > {now} and until < ${never} and topic = coalesce(${parameter}, topic)`;
  const { rowCount } = await (db.dialect === 'postgres'
    ? db.query(text.replace('{now}', 'now()'), [topic ?? null])
    : runPlain(db, text, [topic ?? null]));
  return rowCount;
}

/** Messages in aligned columns, one on each line. */
function table(messages: readonly FoundMessage[]): string {
  const columns = (['id', 'state', 'topic', 'key', 'attempts', 'reason'] as const).map((name) => {
    const cells = [
      name.toUpperCase(),
      ...messages.map((message) => String(message[name] ?? '').replace(/\p{Cc}+/gu, ' ')),
    ];
    const width = Math.max(...cells.map(({ length }) => length));
    return cells.map((cell) => cell.padEnd(width));
  });
  const line = (index: number): string => columns.map((cells) => cells[index]).join('  ');
  return Array.from({ length: 1 + messages.length }, (_, index) => line(index).trimEnd()).join('\n');
}

async function one(db: SqlDatabase<Dialect>, wanted: string | undefined): Promise<FoundMessage> {
  const [found] = await findMessages(db, { id: wanted, limit: 1 });
  if (found === undefined)
    throw new InvalidOptionError('--id', wanted, 'a message that is not published; see list');
  return found;
}

function onDead(
  values: Values,
  run: (db: SqlDatabase<Dialect>, ids: readonly string[]) => Promise<number>,
  done: string,
): Promise<Readonly<Record<string, string>>> {
  return withDatabase(values, async (db) => {
    const { id: wanted, state } = await one(db, values['id']);
    if ((await run(db, [wanted])) === 0)
      throw new InvalidOptionError('--id', wanted, `a dead message, and this one is ${state}`);
    return { [wanted]: done };
  });
}

/** Opens the database for as long as `work` takes. Loads only the driver that is needed. */
async function withDatabase<T>(
  { database: url = process.env['DATABASE_URL'] ?? '' }: Values,
  work: (db: SqlDatabase<Dialect>) => Promise<T>,
): Promise<T> {
  if (url === '') throw new InvalidOptionError('--database', url, 'given, or DATABASE_URL set');
  if (/^postgres(ql)?:/.test(url)) {
    const [{ pgDatabase }, { default: pg }] = await Promise.all([import('@quorate/sql/pg'), import('pg')]);
    // The loss of an idle connection is no failure of the command.
    const pool = new pg.Pool({ connectionString: url, max: 2 }).on('error', () => undefined);
    return work(pgDatabase(pool)).finally(() => pool.end());
  }
  if (/^(mysql|mariadb):/.test(url)) {
    const [{ mysqlDatabase }, mysql] = await Promise.all([
      import('@quorate/sql/mysql2'),
      import('mysql2/promise'),
    ]);
    const pool = mysql.createPool({ uri: url.replace(/^mariadb:/, 'mysql:'), connectionLimit: 2 });
    return work(mysqlDatabase(pool)).finally(() => pool.end());
  }
  const [{ sqliteDatabase }, { default: Database }] = await Promise.all([
    import('@quorate/sql/sqlite'),
    import('better-sqlite3'),
  ]);
  // Without this a mistyped name would make a new file.
  const file = new Database(url.replace(/^file:(\/\/)?/, ''), { fileMustExist: true });
  return work(sqliteDatabase(file)).finally(() => file.close());
}
