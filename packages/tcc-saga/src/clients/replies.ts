/** A request is a signal whose sender waits. The reply is in the record of the wait that took the signal. */
import {
  abortable,
  deadline,
  identifierOption,
  InvalidOptionError,
  numberOption,
  optionNames,
  randomId,
} from '@quorate/runtime';
import { describeValue } from '@quorate/runtime/internal';
import { checkSignal } from '../coordinator/message-checks.js';
import { signalKey } from '../coordinator/messages.js';
import type { Observers } from '../coordinator/observers.js';
import type { SagaRecord, StepRecord } from '../core/saga.js';
import { RequestRefusedError, SagaNotFoundError, TccSagaError } from '../errors.js';
import { FUNCTION_SHAPE } from '../function/define.js';
import { readMail, storedSignal } from '../stores/mail.js';
import { MAX_MS, type StoredInstance } from '../stores/store.js';
import { outputOf } from '../values.js';
import type { RequestOptions } from './contract.js';
import { checkDefinition } from './snapshots.js';

const FIRST_POLL_MS = 16;

/** A request, and the definition that its sender expects. */
export interface SentRequest {
  readonly definition: string | undefined;
  readonly id: string;
  readonly name: string;
  readonly payload: unknown;
}

/** `SagaClient.request`. */
export async function request(
  observers: Observers,
  sent: SentRequest,
  options: RequestOptions = {},
): Promise<unknown> {
  const { definition, id, name, payload } = sent;
  const {
    dedupeKey,
    timeoutMs = 30_000,
    signal,
    ...by
  } = optionNames('options', options, { dedupeKey: true, timeoutMs: true, signal: true, by: true });
  const key = dedupeKey === undefined ? randomId(observers.runtime) : signalKey(name, dedupeKey);
  const content = {
    signal: storedSignal(identifierOption('name', name), payload),
    ...(dedupeKey === undefined ? { ticket: key } : { key }),
  };
  signal?.throwIfAborted();
  using limit = deadline(observers.runtime, numberOption('timeoutMs', timeoutMs, { min: 1, max: MAX_MS }), {
    signal,
    what: `waiting for the reply of saga ${id} to ${name}`,
  });
  const check = (found: StoredInstance): void => {
    checkDefinition(id, definition, found);
    if (found.shape !== FUNCTION_SHAPE)
      throw new InvalidOptionError('id', id, 'that of a saga of defineSaga(), because no other can reply');
  };
  const posted = observers.post(id, content, by, (found) => {
    check(found);
    checkSignal(found, name, undefined);
  });
  let run = await abortable(posted, limit.signal);

  const look = async (): Promise<StepRecord['reply']> => {
    const found = await (run === undefined ? observers.latestRun(id) : observers.run(run));
    if (found === undefined) throw new SagaNotFoundError(id, 'was deleted, and its reply with it');
    check(found);
    const { reply, elsewhere } = await replyIn(observers, found, key, sent);
    run = elsewhere ?? found.id;
    return elsewhere === undefined ? reply : look();
  };
  const reply = await observers.until(id, look, limit.signal, FIRST_POLL_MS);
  if (reply.refusal !== undefined) throw new RequestRefusedError(reply.refusal);
  return outputOf(reply);
}

/** The reply in this run, or the other run of its loop that has the request. Throws if no reply can come any more. */
async function replyIn(
  observers: Observers,
  found: StoredInstance,
  key: string,
  { id, name }: SentRequest,
): Promise<{ readonly reply?: StepRecord['reply']; readonly elsewhere?: string }> {
  const noReply = (why: string): Error =>
    new TccSagaError(
      'NO_REPLY',
      `saga ${describeValue(id)} gives no reply to ${describeValue(name)}: ${why}`,
    );
  const mail = readMail(found.mail);
  const { earlierKeys = [], repliedIn = {} } = mail[0] ?? {};
  if (repliedIn[key] !== undefined) return { elsewhere: repliedIn[key] };
  const unanswered =
    'the run that took the request has ended; take it with s.receive, and call reply or refuse';
  if (earlierKeys.includes(key)) throw noReply(unanswered);
  const at = mail.findIndex((message) => (message.key ?? message.ticket) === key);
  if (at < 0) throw noReply('it no longer has the request, as after a fail-over; send it again');

  const { status, read = 0, continuedAs } = found.record as SagaRecord;
  const steps = at < read ? Object.values(await observers.stepsOf(found)) : [];
  const wait = steps.find(({ message }) => message === at);
  if (wait?.reply !== undefined || found.endedMs === undefined) return { reply: wait?.reply };
  if (continuedAs === undefined)
    throw noReply(
      `it ended as ${status} ${wait === undefined ? 'before' : 'after'} it took the request; read its state`,
    );
  if (wait !== undefined) throw noReply(unanswered);
  return { elsewhere: continuedAs };
}
