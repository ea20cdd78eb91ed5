// Databases and participants for the generator of calls. SQLite runs in memory on the virtual clock, and `fetch` leads straight to the handlers.
import { createVirtualRuntime, type VirtualRuntime } from '@quorate/runtime/virtual';
import { migrate, type MigrationSet, type SqlDatabase, type SqlTransaction } from '@quorate/sql';
import { sqliteDatabase } from '@quorate/sql/sqlite';
import * as kit from '@quorate/tcc-saga';
import Database from 'better-sqlite3';
import { z } from 'zod';
import { MemoryStore } from '../../src/stores/memory/memory-store.js';
import type { Line } from './call-ledger.js';
import type { Kit } from './earlier-releases.js';

export const SECRET = 'the secret of the generator';
export type ContractName = 'bank' | 'stock';
export type Item = Pick<Line, 'item' | 'cents' | 'at'>;
const ITEM = z.object({ item: z.string(), cents: z.number(), at: z.number() });
const NARROW = ITEM.refine(() => false, 'this replica does not know the value');

export const contractOf = (name: ContractName, from = kit, input: z.ZodType<Item, Item> = ITEM) =>
  from.defineParticipant(name, { input, output: z.string() });

/** The database of a coordinator. `backup` returns the function that restores it. */
export interface Sagas {
  readonly db: SqlDatabase<'sqlite'> | MemoryStore;
  backup(): () => void;
  /** The sagas, the oldest first. */
  all(): { readonly id: string; readonly status: string }[];
  close(): void;
}

/** Sagas in memory, which cost less time than those in SQLite. */
export class SagasInMemory implements Sagas {
  db: MemoryStore;
  #rows = new Map<string, { id: string; status: string }>();

  constructor(readonly runtime: VirtualRuntime) {
    this.db = new MemoryStore(runtime, this.#rows);
  }

  backup(): () => void {
    const [rows, prunedMs = 0] = [structuredClone(this.#rows), this.db.prunedMs];
    return () => {
      this.db = new MemoryStore(this.runtime, (this.#rows = structuredClone(rows)));
      void this.db.markPruned(prunedMs);
    };
  }

  all() {
    return [...this.#rows.values()];
  }

  close(): void {
    this.#rows.clear();
  }
}

/** An SQLite database that can be backed up and restored. */
export class Disk implements Sagas {
  client!: Database.Database;
  db!: SqlDatabase<'sqlite'>;

  constructor(
    readonly runtime: VirtualRuntime,
    image?: Buffer,
  ) {
    this.#open(image);
  }

  backup(): () => void {
    const image = this.client.serialize();
    return () => {
      this.close();
      this.#open(image);
    };
  }

  all() {
    const text = 'select id, status from saga_instance order by created_ms';
    return this.client.prepare<[], { id: string; status: string }>(text).all();
  }

  close(): void {
    this.client.close();
  }

  #open(image: Buffer | undefined): void {
    this.client = new Database(image ?? ':memory:');
    this.client.function(
      'unixepoch',
      { varargs: true },
      () => (Math.floor(this.runtime.now()) + 0.25) / 1_000,
    );
    // Most of the time would go into preparing the same few statements.
    const [prepare, prepared] = [this.client.prepare.bind(this.client), new Map<string, unknown>()];
    Object.assign(this.client, {
      prepare: (text: string) => prepared.get(text) ?? prepared.set(text, prepare(text)).get(text),
    });
    this.db = sqliteDatabase(this.client);
  }
}

async function imageOf(schema: MigrationSet, more = 'select 1'): Promise<Buffer> {
  const disk = new Disk(createVirtualRuntime());
  await migrate(disk.db, schema);
  await disk.db.query(more);
  return disk.client.serialize();
}

export const IMAGES = {
  sagas: await imageOf(kit.tccSagaSchema),
  participants: await imageOf(
    kit.barrierSchema,
    'create table ledger (contract text, branch text, op text, item text, cents integer, at integer)',
  ),
};

/** The replica that gets a request. */
export interface Replica {
  readonly contract: ContractName;
  /** The code that it runs. */
  readonly from: Kit;
  readonly fault: 'secret' | 'schema' | undefined;
}

/** The handler of a replica. Both participants keep their tables in the database of `disk`. */
export function handlerOf(disk: Disk, { contract, from, fault }: Replica): kit.ParticipantRoutes['handler'] {
  const write = async (tx: SqlTransaction<'sqlite'>, { branch, op, input }: kit.BranchRequest<Item>) => {
    const values = [contract, branch, op, input.item, input.cents, input.at];
    await tx.query('insert into ledger values (?, ?, ?, ?, ?, ?)', values);
    return `${contract} ${input.item}`;
  };
  const operations = { run: write, compensate: write, try: write, confirm: write, cancel: write };
  return from.serveParticipant(disk.db, contractOf(contract, from, fault === 'schema' ? NARROW : ITEM), {
    ...operations,
    secret: fault === 'secret' ? `${SECRET}, but newer` : SECRET,
    onError: () => undefined,
  }).handler;
}

/** An answer, with the members of a `Response` that the clients read. A real one would cost more than the whole call. */
export function answerOf(status: number, text: string): Response {
  const read = { body: [Buffer.from(text)], url: '', headers: new Map() };
  return { status, ok: status === 200, ...read } as unknown as Response;
}
