import { processWide } from '@quorate/runtime/internal';
import { AsyncLocalStorage } from 'node:async_hooks';
import { functionOption, InvalidOptionError } from '@quorate/runtime';
import { adoptTransaction, type Dialect, type ServerDialect, type SqlTransaction } from '@quorate/sql';
import { arraysAsText, LentPgClient, ormDialect } from '@quorate/sql/internal';

/** The client of an interactive transaction of Prisma. */
export interface PrismaTransaction {
  $queryRawUnsafe(text: string, ...values: unknown[]): PromiseLike<unknown>;
  $executeRawUnsafe(text: string, ...values: unknown[]): PromiseLike<number>;
}

const PROVIDERS = new Map<unknown, Dialect>([
  ['postgresql', 'postgres'],
  ['mysql', 'mysql'],
  ['sqlite', 'sqlite'],
]);

/**
 * An interactive Prisma transaction, for every function of this toolkit that takes a transaction.
 *
 * @param dialect `mysql` for MySQL and MariaDB; by default the provider of `tx`
 * @throws InvalidOptionError unless `tx` is what `prisma.$transaction((tx) => ...)` hands over
 */
export function prismaTransaction(tx: PrismaTransaction, dialect?: ServerDialect): SqlTransaction {
  const given = tx as (Partial<PrismaTransaction> & { readonly $connect?: unknown }) | undefined;
  if (typeof given?.$queryRawUnsafe !== 'function' || given.$connect !== undefined) {
    throw new InvalidOptionError(
      'tx',
      tx,
      'an interactive transaction of Prisma, as in prisma.$transaction((tx) => ...)',
    );
  }
  const spoken = ormDialect(
    dialect,
    PROVIDERS.get((tx as { readonly _activeProvider?: unknown })._activeProvider),
  );
  return adoptTransaction(tx, {
    dialect: spoken,
    async run(_, text, values = []) {
      const parameters = spoken === 'postgres' ? arraysAsText(values) : values;
      // One method returns rows and the other their number.
      if (!returnsRows(text)) return { rows: [], rowCount: await tx.$executeRawUnsafe(text, ...parameters) };
      const rows = (await tx.$queryRawUnsafe(text, ...parameters)) as unknown[];
      return { rows, rowCount: rows.length };
    },
  });
}

/** The connection for the one transaction that {@link prismaOn} is about to begin. */
const lending = /* @__PURE__ */ processWide(
  'sql#lending',
  () => new AsyncLocalStorage<{ connection: LentPgClient | undefined }>(),
);
/** The transaction around it has its own time limit. */
const NO_LIMITS = { maxWait: 86_400_000, timeout: 86_400_000 };

/** A pool of `pg` for Prisma's driver adapter, with which {@link prismaOn} works: `new PrismaPg(prismaPool(pool))`. */
export function prismaPool<Pool extends { connect(): Promise<unknown> }>(pool: Pool): Pool {
  if (typeof (pool as Partial<Pool> | undefined)?.connect !== 'function')
    throw new InvalidOptionError('pool', pool, 'a Pool of pg');
  const connect = (...parameters: []): Promise<unknown> => {
    const offer = lending.getStore();
    const connection = offer?.connection;
    if (offer === undefined || connection === undefined) return pool.connect(...parameters);
    offer.connection = undefined;
    return Promise.resolve(connection);
  };
  return new Proxy(pool, {
    get(_, property) {
      const value: unknown = property === 'connect' ? connect : Reflect.get(pool, property);
      return typeof value === 'function' && property !== 'constructor'
        ? (value.bind(pool) as unknown)
        : value;
    },
  });
}

/** The client that {@link prismaOn} hands to its work. */
export type PrismaClientOn<Client> = Omit<Client, '$connect' | '$disconnect' | '$on' | '$use' | '$extends'>;

/**
 * Runs `work` with an interactive transaction of `prisma` that is a savepoint of `tx`, such as a branch of `atomic`. Inside,
 * `tx` works too. For PostgreSQL.
 * @throws InvalidOptionError unless the adapter of `prisma` has a {@link prismaPool}; `work` has not run then
 */
export async function prismaOn<
  Client extends { $transaction(work: never, options: never): Promise<unknown> },
  T,
>(
  tx: SqlTransaction<Dialect>,
  prisma: Client,
  work: (client: PrismaClientOn<Client>) => PromiseLike<T>,
): Promise<T> {
  functionOption('work', work);
  const connection = new LentPgClient(tx);
  const offer: { connection: LentPgClient | undefined } = { connection };
  const inside = async (client: PrismaClientOn<Client>): Promise<T> => {
    if (offer.connection !== undefined)
      throw new InvalidOptionError(
        'prisma',
        'PrismaClient',
        'a client with the adapter new PrismaPg(prismaPool(pool))',
      );
    return connection.lent.inside(async () => work(client));
  };
  try {
    return (await lending.run(offer, async () =>
      prisma.$transaction(inside as never, NO_LIMITS as never),
    )) as T;
  } finally {
    offer.connection = undefined;
    await connection.lent.end(false);
  }
}

function returnsRows(text: string): boolean {
  const statement = text.replaceAll(/^\s*--.*$/gm, '');
  return /^\s*(select|values|show|table)\b/i.test(statement) || /\breturning\b/i.test(statement);
}
