/** Participants over a `Transport` of `@quorate/transport`. A request is a call as JSON, its answer `{ status, body }` as in HTTP. */
import { functionOption, identifierOption, numberOption, optionNames } from '@quorate/runtime';
import { sendDistinct } from './attempt-calls.js';
import type { Participant } from './participant.js';
import { awaitAnswer } from './unanswered.js';
import { answerRequest, type BranchResponse, encodeCall, resultOf } from './wire.js';

/** The part of a `Transport` that calls need. */
export interface RequestTransport {
  /** Sends a request, and resolves with its answer. */
  request(
    to: string,
    channel: string,
    body: Uint8Array,
    options: { readonly timeoutMs: number; readonly signal?: AbortSignal },
  ): Promise<Uint8Array>;
}

/**
 * A participant on the node `to`, which serves it on `channel` with {@link transportHandler}. Every error of the transport is an
 * unknown outcome, and the coordinator repeats the call.
 */
export function transportParticipant<Input = unknown, Output = unknown>(
  transport: RequestTransport,
  options: {
    readonly to: string;
    readonly channel: string;
    /** The limit of one request, in milliseconds. @defaultValue 10_000 */
    readonly timeoutMs?: number;
  },
): Participant<Input, Output> {
  optionNames('options', options, { to: true, channel: true, timeoutMs: true });
  const to = identifierOption('to', options.to);
  const channel = identifierOption('channel', options.channel);
  const timeoutMs = numberOption('timeoutMs', options.timeoutMs ?? 10_000, { min: 1 });
  return (call) =>
    sendDistinct(call, { barrier: JSON.stringify([to, channel]), isForeign: true }, async (caller, place) => {
      const request = encodeCall({ ...call, caller }, { host: to, route: channel }, place);
      const sent = transport.request(to, channel, Buffer.from(JSON.stringify(request)), {
        timeoutMs,
        ...(call.signal !== undefined && { signal: call.signal }),
      });
      const { status, body } = decode(await awaitAnswer(to, call.signal, sent)) as Partial<BranchResponse>;
      return resultOf(to, call, { status: Number(status), text: JSON.stringify(body ?? {}) }) as Output;
    });
}

/** Serves a participant: `transport.respond(channel, transportHandler(stock))`. The transport bounds the size of a call. */
export function transportHandler<Input>(
  perform: Participant<Input>,
): (request: { readonly body: Uint8Array }) => Promise<Uint8Array> {
  functionOption('participant', perform);
  return async ({ body }) => Buffer.from(JSON.stringify(await answerRequest(perform, () => decode(body))));
}

function decode(bytes: Uint8Array): unknown {
  return JSON.parse(Buffer.from(bytes).toString());
}
