/** Checks the settings without which a client keeps a silent connection. They are in the service's code, not on a server. */
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { InvalidOptionError } from '@quorate/runtime';
import { type Finding, finding } from './checks.js';

interface ClientKind {
  /** A member that only this kind has. */
  readonly mark: string;
  /** The path from the client to its setting. */
  readonly setting: string;
  readonly advice: string;
  /** The method that lets the process end. */
  readonly close: string;
}

const PG = 'give a Pool of pg connectionTimeoutMillis: 20_000';
const MYSQL = 'give a pool of mysql2 connectTimeout: 20_000';
const REDIS = 'give ioredis socketTimeout: 5_000';

const KINDS: readonly ClientKind[] = [
  { mark: 'totalCount', setting: 'options.connectionTimeoutMillis', advice: PG, close: 'end' },
  {
    mark: 'pool.getConnection',
    setting: 'pool.config.connectionConfig.connectTimeout',
    advice: MYSQL,
    close: 'end',
  },
  { mark: 'getConnection', setting: 'config.connectionConfig.connectTimeout', advice: MYSQL, close: 'end' },
  {
    mark: 'slots',
    setting: 'options.redisOptions.socketTimeout',
    advice: `${REDIS} in redisOptions`,
    close: 'disconnect',
  },
  { mark: 'defineCommand', setting: 'options.socketTimeout', advice: REDIS, close: 'disconnect' },
];

/** The finding without `--clients`. */
export const UNCHECKED_CLIENTS: Finding = finding(
  'not checked: they are set in your code',
  'note',
  `${PG}, and ${REDIS}; --clients FILE checks them`,
);

/** Loads the module, checks the clients that it exports, and closes them. */
export async function clientTimeouts(file: string): Promise<Finding> {
  const module = (await import(pathToFileURL(resolve(file)).href)) as object;
  // The exports of CommonJS arrive as the members of a default export.
  const exported: [string, unknown][] = [
    ...Object.entries(module),
    ...Object.entries(read(module, 'default') ?? {}),
  ];
  const seen = new Set<unknown>();
  const [found, advice] = [[] as string[], new Set<string>()];
  for (const [name, client] of exported) {
    const kind = KINDS.find(({ mark }) => read(client, mark) !== undefined);
    if (kind === undefined || seen.has(client)) continue;
    seen.add(client).add(read(client, 'pool'));
    const ms = Number(read(client, kind.setting));
    found.push(`${name} has ${ms > 0 ? `${String(ms)} ms` : 'none'}`);
    if (!(ms > 0)) advice.add(kind.advice);
    await Reflect.apply(read(client, kind.close) as () => unknown, client, []);
  }
  if (found.length === 0)
    throw new InvalidOptionError(
      '--clients',
      file,
      'a module that exports pools of pg or mysql2, or clients of ioredis',
    );
  return finding(
    found.join(', '),
    advice.size === 0 ? 'ok' : 'fail',
    `${[...advice].join(', and ')}: otherwise a silent connection is not replaced after a fail-over`,
  );
}

function read(from: unknown, path: string): unknown {
  return path
    .split('.')
    .reduce((value, name) => (value as Record<string, unknown> | null | undefined)?.[name], from);
}
