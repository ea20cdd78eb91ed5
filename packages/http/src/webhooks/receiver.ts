/** Receives webhooks: verifies each one, and hands it to the user's code once, through an inbox. */
import type { Inbox } from '@quorate/outbox';
import {
  errorReporter,
  type ErrorReportOptions,
  functionOption,
  identifierOption,
  InvalidOptionError,
  numberOption,
  optionNames,
  type Runtime,
  systemRuntime,
} from '@quorate/runtime';
import type { Dialect, SqlTransaction } from '@quorate/sql';
import { workLimits } from '@quorate/sql/internal';
import { rawBodyMissing, readRequest, requestOption, REWRITTEN, sizeOption } from '../body.js';
import { refusal } from '../refusal.js';
import { runnerOf, type TransactionSource } from '../transactions.js';
import { keysOf, shareSignature, sign, type WebhookSecret } from './signature.js';

/** The result of a verifier. */
export interface VerifiedWebhook<Payload = unknown> {
  /** The same for every delivery of one event, and covered by the signature. 1 to 255 bytes. */
  readonly id: string;
  /** With `secret`, the body as JSON, or undefined if it is no JSON. Its type is not checked. */
  readonly payload: Payload;
}

/** A webhook whose signature was right. */
export interface ReceivedWebhook<Payload = unknown> extends VerifiedWebhook<Payload> {
  /** The bytes that were signed. */
  readonly body: Buffer;
  readonly headers: Headers;
}

/** Options of {@link receiveWebhooks}. Give one of `secret` and `verify`. */
export interface ReceiveWebhooksOptions<Payload = unknown, Tx = SqlTransaction<Dialect>>
  extends TransactionSource<Tx>, ErrorReportOptions {
  /** Remembers the ids. Give each sender an inbox of its own, such as `q.inbox('payments')`. */
  readonly inbox: Pick<Inbox, 'once'>;
  /** The secret of a sender that follows Standard Webhooks. */
  readonly secret?: WebhookSecret;
  /**
   * With `secret`, how far the signed time may be from this machine's clock, in either direction.
   * @defaultValue 5 minutes
   */
  readonly toleranceMs?: number;
  /** Verifies the webhook of any other sender. If it throws, the sender gets 401 and the error is reported. */
  readonly verify?: (
    body: Buffer,
    headers: Headers,
  ) => VerifiedWebhook<Payload> | PromiseLike<VerifiedWebhook<Payload>>;
  /** Records the webhook in `tx`: publish an event, or signal a saga. The sender waits for it, so leave slow work to those. */
  readonly handle: (tx: Tx, webhook: ReceivedWebhook<Payload>) => unknown;
  /**
   * A webhook with a larger body gets 413.
   * @defaultValue 1 MiB
   */
  readonly maxRequestBytes?: number;
  /** @defaultValue systemRuntime */
  readonly runtime?: Runtime;
}

/** Returns the webhook, or the answer to a request that is none. */
type Verifier<Payload> = (
  body: Buffer,
  headers: Headers,
) => VerifiedWebhook<Payload> | Response | Promise<VerifiedWebhook<Payload> | Response>;

const OPTIONS = {
  db: true,
  transaction: true,
  timeoutMs: true,
  inbox: true,
  secret: true,
  toleranceMs: true,
  verify: true,
  handle: true,
  maxRequestBytes: true,
  runtime: true,
  onError: true,
  logger: true,
} as const;

/**
 * A handler of requests that lets each webhook take effect once: the writes of `handle` in `tx` commit together with the webhook's
 * id, under crashes and repeated deliveries. It answers 204 after the commit, also to a repeat. When `handle` throws, nothing is
 * stored and the error is thrown on, so that the sender gets 500 and tries again.
 */
export function receiveWebhooks<Payload = unknown, Tx = SqlTransaction<Dialect>>(
  options: ReceiveWebhooksOptions<Payload, Tx>,
): (request: Request) => Promise<Response> {
  const { inbox, runtime = systemRuntime } = optionNames('options', options, OPTIONS);
  if (typeof (inbox as Partial<Inbox> | undefined)?.once !== 'function')
    throw new InvalidOptionError('inbox', inbox, 'an inbox, such as createInbox({ consumer: "payments" })');
  const transaction = runnerOf(options, workLimits(options.timeoutMs), runtime);
  const handle = functionOption('handle', options.handle);
  const maxBytes = sizeOption('maxRequestBytes', options.maxRequestBytes);
  const verify = verifierOf(options, runtime);

  return async (request) => {
    const { headers } = requestOption(request);
    if (REWRITTEN in request) throw rawBodyMissing();
    const body = await readRequest(request, maxBytes);
    if (body instanceof Response) return body;
    const verified = await verify(body, headers);
    if (verified instanceof Response) return verified;
    // A verifier that returns false, and does not throw, ends here too.
    const id = identifierOption(
      'the id of a webhook',
      (verified as Partial<VerifiedWebhook> | undefined)?.id,
    );
    await transaction((wrapped, tx) =>
      inbox.once(wrapped, id, async () => {
        await handle(tx, { id, payload: verified.payload, body, headers });
      }),
    );
    return new Response(null, { status: 204 });
  };
}

function verifierOf<Payload, Tx>(
  options: ReceiveWebhooksOptions<Payload, Tx>,
  runtime: Runtime,
): Verifier<Payload> {
  const { secret, verify, toleranceMs } = options;
  const report = errorReporter(runtime, options);
  if (verify === undefined)
    return standardVerifier(keysOf(secret), numberOption('toleranceMs', toleranceMs ?? 300_000), runtime);
  if (secret !== undefined || toleranceMs !== undefined)
    throw new InvalidOptionError('verify', verify, 'left out if secret or toleranceMs is given');
  functionOption('verify', verify);
  return async (body, headers) => {
    try {
      return await verify(body, headers);
    } catch (error) {
      report(error, 'a webhook was refused');
      return wrongSignature();
    }
  };
}

function standardVerifier<Payload>(
  keys: readonly Buffer[],
  toleranceMs: number,
  runtime: Runtime,
): Verifier<Payload> {
  return (body, headers) => {
    const [id = '', timestamp = '', signature = ''] = ['id', 'timestamp', 'signature'].map(
      (name) => headers.get(`webhook-${name}`) ?? '',
    );
    // The signed text is `id.timestamp.body`, so an id with a timestamp in it could borrow the signature of another webhook.
    const isId = /^[ -~]{1,255}$/.test(id) && !/\.\d{10}\./.test(id);
    if (!isId || !/^\d+$/.test(timestamp) || signature === '')
      return refusal(
        'WEBHOOK_HEADERS_INVALID',
        'send webhook-id (1 to 255 characters of ASCII), webhook-timestamp (seconds) and webhook-signature',
        400,
      );
    if (!shareSignature(sign(keys, id, timestamp, body), signature)) return wrongSignature();
    if (Math.abs(runtime.now() - Number(timestamp) * 1_000) > toleranceMs)
      return refusal('WEBHOOK_EXPIRED', 'webhook-timestamp is too far from the clock of the receiver', 401);
    return { id, payload: parseJson(body) as Payload };
  };
}

function wrongSignature(): Response {
  return refusal('WEBHOOK_SIGNATURE_INVALID', 'the signature does not fit the body and the secret', 401);
}

function parseJson(body: Buffer): unknown {
  try {
    return JSON.parse(new TextDecoder().decode(body));
  } catch {
    return undefined;
  }
}
