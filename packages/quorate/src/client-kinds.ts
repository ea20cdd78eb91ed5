/** Names what was passed as `db` by mistake. An address or a client may hold a password, so errors never show the value. */

/** Members that tell each ORM from the others. */
const ORMS = {
  Drizzle: ['select', '$with'],
  Kysely: ['selectFrom'],
  Knex: ['queryBuilder'],
  MikroORM: ['em'],
  Prisma: ['$transaction'],
  TypeORM: ['createQueryRunner'],
};

/** Whether the value has a member. Knex and postgres.js make clients that are functions. */
export function hasMember(client: unknown, member: string): boolean {
  return (
    ((typeof client === 'object' && client !== null) || typeof client === 'function') && member in client
  );
}

/** The name of the ORM of which this is an instance. */
export function ormOf(client: unknown): string | undefined {
  return Object.entries(ORMS).find(([, members]) => members.every((one) => hasMember(client, one)))?.[0];
}

/** Says what kind of value this is. */
export function describeClient(client: unknown): string | null | undefined {
  if (client === undefined || client === null) return client;
  const orm = ormOf(client);
  if (orm !== undefined) return `an instance of ${orm}`;
  if (hasMember(client, 'then')) return 'a promise';
  if (hasMember(client, 'unsafe')) return 'a client of postgres.js';
  if (hasMember(client, 'waitReady')) return 'an instance of PGlite';
  if (hasMember(client, 'totalCount') || hasMember(client, 'getConnection')) return 'a pool';
  if (hasMember(client, 'connect') && hasMember(client, 'query')) return 'a single connection';
  return typeof client === 'object' ? 'an object of another kind' : `a ${typeof client}`;
}
