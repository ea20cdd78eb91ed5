import { InvalidOptionError } from '../errors/errors.js';
import type { Health, HealthSource } from './health.js';
import { numberOption, optionNames } from '../values/options.js';
import { isRefilling, restartMayHelp } from './restart.js';
import type { Runtime } from '../runtime.js';
import { systemRuntime } from '../system.js';
import { errorCode } from '../errors/thrown-values.js';

/** Options of {@link healthHandler}. */
export interface HealthHandlerOptions {
  /**
   * Liveness fails once a part has been stalled for this many milliseconds, whatever the cause. Only a member of a
   * replicated log or of a group of replicas that waits for a copy of the data is exempt.
   * @defaultValue 300_000, and only where a restart may help: it does not bring back a database, a quorum or room on a disk
   */
  readonly restartAfterMs?: number;
  /** @defaultValue systemRuntime */
  readonly runtime?: Runtime;
}

/** A listener for `node:http`, Express and every framework that hands out Node's request and response. */
export type HealthHandler = (
  request: { readonly url?: string | undefined; readonly originalUrl?: string | undefined },
  response: {
    writeHead(status: number, headers: Record<string, string>): unknown;
    end(body: string): unknown;
  },
) => void;

/** A {@link HealthHandler} that also answers a `Request`. */
export interface HealthProbes extends HealthHandler {
  /** The same from a `Request` to a `Response`, for the App Router of Next.js, Hono, Bun and Deno. */
  readonly fetch: (request: { readonly url: string }) => Response;
}

const HEADERS = { 'content-type': 'application/json', 'cache-control': 'no-store' };
const OPTIONS = { restartAfterMs: true, runtime: true } as const;
const LIVENESS = /\/(live|livez|liveness)\/?(\?|$)/;

/**
 * Serves the health of `parts` to probes such as those of Kubernetes.
 *
 * A path that ends in `/live`, `/livez` or `/liveness` is the liveness probe: 503 once a part has been stalled for
 * `restartAfterMs`. Every other path is the readiness probe: 503 while a part is stalled. The body has each part's status
 * and the code of its last error, but no message, because messages may name hosts and keys.
 */
export function healthHandler(
  parts: Readonly<Record<string, HealthSource>>,
  options: HealthHandlerOptions = {},
): HealthProbes {
  const { restartAfterMs = 300_000, runtime = systemRuntime } = optionNames('options', options, OPTIONS);
  numberOption('restartAfterMs', restartAfterMs);
  checkParts(parts);
  const needsRestart = (health: Health): boolean =>
    runtime.now() - health.sinceMs >= restartAfterMs &&
    !isRefilling(health) &&
    (options.restartAfterMs !== undefined || restartMayHelp(health));
  const answer = (url: string): { readonly status: number; readonly text: string } => {
    const all = Object.entries(parts).map(([name, part]) => [name, part.health()] as const);
    const isLiveness = LIVENESS.test(url);
    const fails = (health: Health): boolean =>
      health.status === 'stalled' && (!isLiveness || needsRestart(health));
    const ok = !all.some(([, health]) => fails(health));
    const body = { ok, parts: Object.fromEntries(all.map(([name, health]) => [name, shown(health)])) };
    return { status: ok ? 200 : 503, text: JSON.stringify(body) };
  };
  const handler: HealthHandler = (request, response) => {
    const { status, text } = answer(request.originalUrl ?? request.url ?? '');
    response.writeHead(status, { ...HEADERS });
    response.end(text);
  };
  const fetch: HealthProbes['fetch'] = ({ url }) => {
    // A host may be called `live` too.
    const { status, text } = answer(new URL(url).pathname);
    return new Response(text, { status, headers: HEADERS });
  };
  return Object.assign(handler, { fetch });
}

function checkParts(parts: unknown): void {
  if (typeof parts !== 'object' || parts === null || 'health' in parts)
    throw new InvalidOptionError('parts', parts, 'an object of named parts, such as { relay, coordinator }');
  for (const [name, part] of Object.entries(parts)) {
    if (typeof (part as Partial<HealthSource> | undefined)?.health !== 'function')
      throw new InvalidOptionError(`parts.${name}`, part, 'a part with a method health()');
  }
}

function shown({ status, sinceMs, lastError }: Health): Record<string, string | undefined> {
  const code = lastError && (errorCode(lastError) ?? errorCode(lastError.cause) ?? lastError.name);
  return { status, since: new Date(sinceMs).toISOString(), lastError: code };
}
