/** Requests that take effect once, by the IETF's draft "The Idempotency-Key HTTP Header Field". */
import { createHash } from 'node:crypto';
import {
  booleanOption,
  deferred,
  functionOption,
  integerOption,
  InvalidOptionError,
  optionNames,
  QuorateError,
  type Runtime,
  systemRuntime,
} from '@quorate/runtime';
import { withDeadline } from '@quorate/runtime/internal';
import type { Dialect, SqlTransaction } from '@quorate/sql';
import { ours, schemaOption, workLimits } from '@quorate/sql/internal';
import { readRequest, requestOption, sizeOption } from '../body.js';
import { refusal } from '../refusal.js';
import { runnerOf, type TransactionRunner, type TransactionSource } from '../transactions.js';
import { parseKey } from './key-header.js';
import { claimKey, type Earlier, keepResponse, type NewKey } from './key-store.js';
import { decodeResponse, encodeResponse } from './stored-response.js';

/** Options of {@link createIdempotency}. */
export interface IdempotencyOptions<Tx = SqlTransaction<Dialect>> extends TransactionSource<Tx> {
  /**
   * The schema of the table. Set it with `transaction`, because an ORM does not know it.
   * @defaultValue that of `db`
   */
  readonly schema?: string | undefined;
  /**
   * Whether a request without a key gets 400. Otherwise it runs in a transaction, and nothing is stored.
   * @defaultValue true
   */
  readonly required?: boolean;
  /**
   * How long a key is kept at least, in milliseconds. Once it is pruned, a repeat takes effect again.
   * @defaultValue 24 hours
   */
  readonly keepMs?: number;
  /**
   * Whether a response with this status is committed and stored. Any other is rolled back, so the request can be tried again.
   * @defaultValue statuses below 400
   */
  readonly commits?: (status: number) => boolean;
  /**
   * A request with a larger body gets 413.
   * @defaultValue 1 MiB
   */
  readonly maxRequestBytes?: number;
  /**
   * A response with more bytes of headers and body is rolled back, with the error `RESPONSE_TOO_LARGE`.
   * @defaultValue 1 MiB
   */
  readonly maxResponseBytes?: number;
  /** @defaultValue systemRuntime */
  readonly runtime?: Runtime;
}

/** Options of {@link Idempotency.run}. */
export interface RunOptions {
  /** The authenticated caller, such as the id of a user. Callers with different scopes never get each other's responses. */
  readonly scope: string;
  /**
   * Stands for the body when requests are compared, and the body is not read. For uploads, and for a body that you have read already.
   * @defaultValue the bytes of the body
   */
  readonly fingerprint?: string | Uint8Array;
}

/** Lets each request with an `Idempotency-Key` take effect once. */
export interface Idempotency<Tx = SqlTransaction<Dialect>> {
  /**
   * Runs `work` unless the caller has sent this key before. The key, the writes of `work` in `tx` and its response commit together
   * or not at all, under crashes and concurrent repeats. Effects outside of `tx` can happen more than once.
   *
   * A repeat gets the stored status, headers and body, with `Idempotent-Replayed: true`. It gets 409 while the first request runs,
   * and 422 if its method, path, query or body differ. When `work` throws, everything is rolled back and the error is thrown on.
   * GET, HEAD and OPTIONS run without a key.
   *
   * @param work gets a copy of the request, whose body it can read
   */
  run(
    request: Request,
    options: RunOptions,
    work: (tx: Tx, request: Request) => Response | PromiseLike<Response>,
  ): Promise<Response>;
}

const OPTIONS = {
  db: true,
  transaction: true,
  timeoutMs: true,
  schema: true,
  required: true,
  keepMs: true,
  commits: true,
  maxRequestBytes: true,
  maxResponseBytes: true,
  runtime: true,
} as const;
const DAY_MS = 86_400_000;
const SAFE_METHODS = ['GET', 'HEAD', 'OPTIONS'];

/** Handles the header `Idempotency-Key`. Its table comes with `migrate(db, idempotencySchema)`, or with `quorate()`. */
export function createIdempotency<Tx = SqlTransaction<Dialect>>(
  options: IdempotencyOptions<Tx>,
): Idempotency<Tx> {
  const { runtime = systemRuntime } = optionNames('options', options, OPTIONS);
  const limits = workLimits(options.timeoutMs);
  const transaction = runnerOf(options, limits, runtime);
  const schema = schemaOption(options.schema);
  const isRequired = booleanOption('required', options.required ?? true);
  const keepMs = integerOption('keepMs', options.keepMs ?? DAY_MS, { min: 1, max: 36_500 * DAY_MS });
  const commits = functionOption('commits', options.commits ?? ((status: number) => status < 400));
  const maxRequestBytes = sizeOption('maxRequestBytes', options.maxRequestBytes);
  const maxResponseBytes = sizeOption('maxResponseBytes', options.maxResponseBytes);
  const reading = { timeoutMs: limits.statementTimeoutMs, what: 'reading the response' };
  /** Repeats that arrive beside a request share what it finds, so one key takes one connection of the pool. */
  const inFlight = new Map<string, Promise<Earlier>>();

  async function runOnce(key: NewKey, work: (tx: Tx) => Promise<Response>): Promise<Response> {
    const beside = inFlight.get(key.id);
    if (beside !== undefined) return answerRepeat(key, await beside);
    const found = deferred<Earlier>();
    found.promise.catch(() => undefined);
    inFlight.set(key.id, found.promise);
    try {
      return await respondIn(transaction, async (wrapped, tx) => {
        const own = ours(wrapped, { quorateSchema: schema ?? wrapped.quorateSchema });
        const claim = await claimKey(own, key, runtime);
        found.resolve(claim === 'claimed' ? 'running' : claim);
        if (claim !== 'claimed') return { response: answerRepeat(key, claim), commit: false };

        const response = await work(tx);
        if (!commits(response.status)) return { response, commit: false };
        const stored = await withDeadline(runtime, reading, (signal) =>
          encodeResponse(response, maxResponseBytes, signal),
        );
        await keepResponse(own, key.id, stored);
        return { response: decodeResponse(stored), commit: true };
      });
    } catch (error) {
      found.reject(error);
      throw error;
    } finally {
      inFlight.delete(key.id);
    }
  }

  return {
    async run(request, runOptions, work) {
      const { method, headers, url } = requestOption(request);
      const { scope, fingerprint } = checkRunOptions(runOptions);
      functionOption('work', work);
      const key = SAFE_METHODS.includes(method) ? undefined : keyOf(headers, isRequired);
      if (key instanceof Response) return key;
      const content = fingerprint ?? (await readRequest(request, maxRequestBytes));
      if (content instanceof Response) return content;

      // A transaction may run again, and each run needs a body that was not read.
      const isRead = fingerprint === undefined && request.body !== null;
      const wasUsed = request.bodyUsed;
      const copy = (): Request => {
        if (isRead) return new Request(url, { method, headers, body: content });
        if (request.bodyUsed === wasUsed) return request;
        throw new QuorateError(
          'REQUEST_BODY_USED',
          'the transaction has to run again, but its first run has read the body; it was rolled back, so the client can repeat the request',
        );
      };
      const respond = async (tx: Tx): Promise<Response> => checkResponse(await work(tx, copy()));
      if (key === undefined)
        return respondIn(transaction, async (_, tx) => {
          const response = await respond(tx);
          return { response, commit: commits(response.status) };
        });
      const { pathname, search } = new URL(url);
      return runOnce(
        { id: digest([scope, key]), fingerprint: digest([method, pathname + search], content), keepMs },
        respond,
      );
    },
  };
}

/** Runs a transaction that has a response also when it is rolled back. */
async function respondIn<Tx>(
  transaction: TransactionRunner<Tx>,
  work: (wrapped: SqlTransaction<Dialect>, tx: Tx) => Promise<{ response: Response; commit: boolean }>,
): Promise<Response> {
  // Kept outside of the error, which an ORM may wrap.
  let rolledBack: Response | undefined;
  try {
    return await transaction(async (wrapped, tx) => {
      rolledBack = undefined;
      const { response, commit } = await work(wrapped, tx);
      if (commit) return response;
      rolledBack = response;
      throw new Error('the request is rolled back');
    });
  } catch (error) {
    if (rolledBack === undefined) throw error;
    return rolledBack;
  }
}

/** The key of a request, or the answer to a request without a usable one. */
function keyOf(headers: Headers, isRequired: boolean): string | Response | undefined {
  const header = headers.get('idempotency-key');
  if (header === null)
    return isRequired
      ? refusal('IDEMPOTENCY_KEY_MISSING', 'send the header Idempotency-Key, such as a random UUID', 400)
      : undefined;
  return (
    parseKey(header) ??
    refusal('IDEMPOTENCY_KEY_INVALID', 'send one Idempotency-Key of 1 to 255 characters of ASCII', 400)
  );
}

function answerRepeat({ fingerprint }: NewKey, earlier: Earlier): Response {
  if (earlier === 'running')
    return refusal('IDEMPOTENCY_KEY_IN_USE', 'a request with this key is still running; try again', 409);
  if (earlier.fingerprint !== fingerprint)
    return refusal('IDEMPOTENCY_KEY_REUSED', 'this key was used for another request; send a new key', 422);
  const response = decodeResponse(earlier.response);
  response.headers.set('idempotent-replayed', 'true');
  return response;
}

function digest(parts: readonly string[], content: string | Uint8Array = ''): string {
  return createHash('sha256').update(JSON.stringify(parts)).update(content).digest('hex');
}

function checkRunOptions(options: RunOptions): RunOptions {
  const { scope, fingerprint }: { scope: unknown; fingerprint?: unknown } = optionNames('options', options, {
    scope: true,
    fingerprint: true,
  });
  if (typeof scope !== 'string' || scope === '')
    throw new InvalidOptionError('scope', scope, 'a string that names the caller, such as the id of a user');
  if (fingerprint !== undefined && typeof fingerprint !== 'string' && !(fingerprint instanceof Uint8Array))
    throw new InvalidOptionError('fingerprint', fingerprint, 'a string or bytes');
  return options;
}

function checkResponse(response: Response): Response {
  const { status = 0, headers, bodyUsed } = (response as Partial<Response> | undefined) ?? {};
  if (status < 200 || typeof headers?.get !== 'function' || bodyUsed !== false)
    throw new InvalidOptionError(
      'the result of work',
      `some ${typeof response}`,
      'a Response whose body was not read, such as Response.json(order)',
    );
  return response;
}
