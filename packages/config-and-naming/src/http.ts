import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Backend, Config, Instance, PublishOptions, Release, Schemas } from '@quorate/config-and-naming';
import {
  describeError,
  errorCode,
  type ErrorReportOptions,
  errorReporter,
  InvalidOptionError,
  optionNames,
  type Runtime,
  systemRuntime,
} from '@quorate/runtime';
import { grantOf } from './access.js';
import { auditLog } from './audit.js';
import { allows, type Grant } from './core/access.js';
import { instanceOf, INSTANCES, placeOf } from './core/instances.js';
import { releaseKey } from './core/releases.js';
import { ReleaseHistory } from './release-history.js';

export { type AccessOptions, grantAccess, revokeAccess } from './access.js';
export type { Grant } from './core/access.js';

/** Options of {@link configHandler}. */
export interface ConfigHandlerOptions extends ErrorReportOptions {
  readonly backend: Backend;
  /**
   * Open configurations, whose schemas check and whose keys encrypt what is published to their namespaces. Other namespaces
   * can be read and rolled back, but take no new values.
   * @defaultValue none
   */
  readonly configs?: readonly Pick<Config<Schemas>, 'namespace' | 'publish'>[] | undefined;
  /** @defaultValue systemRuntime */
  readonly runtime?: Runtime | undefined;
}

/** Answers requests of Node's `http` server, and of what is built on it. */
export type ConfigHandler = (request: IncomingMessage, response: ServerResponse) => void;

/** The most bytes of a request. */
const MAX_BODY = 1_048_576;
const STATUS: Readonly<Record<string, number>> = {
  CONFIG_CONFLICT: 409,
  CONFIG_INVALID: 400,
  CONFIG_NO_VERSION: 404,
  CONFIG_UNREACHABLE: 503,
  INVALID_OPTION: 400,
};

/** Ends a request with a status. */
class Refusal extends Error {
  constructor(
    readonly status: number,
    readonly code: string,
    message: string,
  ) {
    super(message);
  }
}

/**
 * Serves configuration and the registry as JSON, for the command line tools and for services in other languages. Mount it in
 * your own server, behind TLS: `createServer(configHandler({ backend, configs }))`, or `app.use('/quorate', configHandler(…))`.
 *
 * Every request needs a token of `grantAccess`, as `Authorization: Bearer TOKEN`. Whatever is published has the token's name as
 * its author.
 */
export function configHandler(options: ConfigHandlerOptions): ConfigHandler {
  optionNames('options', options, {
    backend: true,
    configs: true,
    runtime: true,
    onError: true,
    logger: true,
  });
  const { backend, configs = [], runtime = systemRuntime } = options;
  const report = errorReporter(runtime, options);
  const configOf = (namespace: string): (typeof configs)[number] => {
    const config = configs.find((one) => one.namespace === namespace);
    if (config !== undefined) return config;
    throw new Refusal(
      404,
      'NOT_FOUND',
      `this service has no schemas for ${namespace}; add it to the configs of configHandler`,
    );
  };

  const answer = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    const [area = '', ...path] = pathOf(request.url);
    const route = `${request.method ?? ''} ${area}`;
    /** The caller's name. */
    const checkAccess = async (role: Grant['role'], namespace: string): Promise<string> => {
      const [, token = ''] = /^Bearer (.+)$/.exec(request.headers.authorization ?? '') ?? [];
      const grant = await grantOf(backend, token);
      if (grant === undefined) throw new Refusal(401, 'UNAUTHORIZED', 'the token is missing or not valid');
      if (!allows(grant, role, namespace))
        throw new Refusal(403, 'FORBIDDEN', `${grant.name} is no ${role} of ${namespace}`);
      return grant.name;
    };
    const watch = async (prefix: string, show: () => Promise<unknown>): Promise<void> => {
      const stop = new AbortController();
      response.on('close', () => {
        stop.abort();
      });
      response.writeHead(200, { 'content-type': 'application/x-ndjson' });
      for await (const event of backend.watch(prefix, -1, { signal: stop.signal }))
        if (event.type !== 'current') response.write(`${JSON.stringify((await show()) ?? null)}\n`);
      response.end();
    };
    const send = (value: unknown): void => {
      response.writeHead(200, { 'content-type': 'application/json' }).end(JSON.stringify(value));
    };

    const [namespace = '', detail] = path;
    if (route === 'GET naming') {
      await checkAccess('reader', '*');
      if (namespace === 'watch') await watch(INSTANCES, () => servicesOf(backend));
      else send(await servicesOf(backend));
      return;
    }
    if (route === 'GET audit') {
      await checkAccess('reader', '*');
      send(await auditLog(backend));
      return;
    }
    if (area !== 'config' || namespace === '') throw new Refusal(404, 'NOT_FOUND', 'there is no such path');
    const history = new ReleaseHistory(backend, runtime, namespace);
    if (route === 'GET config') {
      await checkAccess('reader', namespace);
      if (detail === 'watch') await watch(releaseKey(namespace), () => history.newest());
      else send(detail === 'history' ? await history.list() : ((await history.newest()) ?? null));
      return;
    }
    if (route !== 'POST config') throw new Refusal(405, 'METHOD_NOT_ALLOWED', 'only GET and POST');
    const author = await checkAccess('publisher', namespace);
    const {
      values = {},
      version,
      ...said
    } = optionNames('body', await bodyOf(request), {
      values: true,
      version: true,
      note: true,
      to: true,
      ifVersion: true,
    });
    if (typeof values !== 'object' || (values as unknown) === null || Array.isArray(values))
      throw new InvalidOptionError('values', values, 'an object with a value for each key');
    send(
      await (detail === 'rollback'
        ? history.rollback(Number(version), { ...said, author })
        : configOf(namespace).publish(values, { ...said, author })),
    );
  };
  return (request, response) => {
    answer(request, response).catch((error: unknown) => {
      const { status, code } =
        error instanceof Refusal
          ? error
          : { status: STATUS[errorCode(error) ?? ''] ?? 500, code: errorCode(error) ?? 'FAILED' };
      if (status === 500) report(error, `${request.method ?? ''} ${request.url ?? ''} failed`);
      if (response.headersSent) response.destroy();
      else
        response
          .writeHead(status, { 'content-type': 'application/json' })
          .end(JSON.stringify({ code, message: describeError(error) }));
    });
  };
}

function pathOf(url = '/'): readonly string[] {
  try {
    const { pathname } = new URL(url, 'http://host');
    return pathname.split('/').slice(1).map(decodeURIComponent);
  } catch {
    throw new Refusal(400, 'BAD_REQUEST', 'the path cannot be read');
  }
}

/** The body of a POST. */
interface Body extends Omit<PublishOptions, 'author'> {
  /** To publish: new values for some keys. */
  readonly values?: Release['values'];
  /** To roll back. */
  readonly version?: number;
}

async function bodyOf(request: IncomingMessage): Promise<Body> {
  const chunks: Buffer[] = [];
  let size = 0;
  for await (const chunk of request as AsyncIterable<Buffer>) {
    size += chunk.length;
    // The rest is read and dropped: left unread, it would break the next request on this connection.
    if (size <= MAX_BODY) chunks.push(chunk);
  }
  if (size > MAX_BODY) throw new Refusal(413, 'TOO_LARGE', `a body has at most ${String(MAX_BODY)} bytes`);
  try {
    return JSON.parse(Buffer.concat(chunks).toString()) as Body;
  } catch {
    throw new InvalidOptionError('body', undefined, 'JSON');
  }
}

async function servicesOf(backend: Backend): Promise<Readonly<Record<string, readonly Instance[]>>> {
  const services = new Map<string, Instance[]>();
  for (const entry of (await backend.get(INSTANCES)).entries) {
    const { service } = placeOf(entry.key);
    const instance = instanceOf(entry);
    if (instance === undefined) continue;
    const instances = services.get(service) ?? [];
    instances.push(instance);
    services.set(service, instances);
  }
  return Object.fromEntries(services);
}
