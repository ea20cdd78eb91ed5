/** Finds the clients that a module of the service exports. Their settings are in its code, and not on a server. */
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { InvalidOptionError } from '@quorate/runtime';

/** A client, with the name of its export. */
export interface ExportedClient {
  readonly name: string;
  readonly kind: 'pg' | 'mysql2' | 'postgres' | 'redis' | 'mongodb';
  readonly client: unknown;
}

/** A member that only one kind has. */
const MARKS = [
  ['totalCount', 'pg'],
  ['getConnection', 'mysql2'],
  ['reserve', 'postgres'],
  ['defineCommand', 'redis'],
  ['options.hosts', 'mongodb'],
] as const;
const CLOSERS = { pg: 'end', mysql2: 'end', postgres: 'end', redis: 'disconnect', mongodb: 'close' } as const;

/** Loads the module. The caller closes its clients with {@link closeClients}. */
export async function exportedClients(file: string): Promise<ExportedClient[]> {
  const module = (await import(pathToFileURL(resolve(file)).href)) as object;
  // The exports of CommonJS arrive as the members of a default export.
  const exported: [string, unknown][] = [
    ...Object.entries(module),
    ...Object.entries(read(module, 'default') ?? {}),
  ];
  const seen = new Set<unknown>();
  const clients: ExportedClient[] = [];
  for (const [name, client] of exported) {
    const [, kind] = MARKS.find(([mark]) => read(client, mark) !== undefined) ?? [];
    if (kind === undefined || seen.has(client)) continue;
    seen.add(client).add(read(client, 'pool'));
    clients.push({ name, kind, client });
  }
  if (clients.length > 0) return clients;
  throw new InvalidOptionError(
    '--clients',
    file,
    'a module that exports pools of pg or mysql2, or clients of postgres, mongodb or ioredis',
  );
}

/** Lets the process end. */
export async function closeClients(clients: readonly ExportedClient[]): Promise<void> {
  for (const { kind, client } of clients)
    await Reflect.apply(read(client, CLOSERS[kind]) as () => unknown, client, []);
}

/** The member at a path such as `options.max`, if there is one. */
export function read(from: unknown, path: string): unknown {
  return path
    .split('.')
    .reduce((value, name) => (value as Record<string, unknown> | null | undefined)?.[name], from);
}
