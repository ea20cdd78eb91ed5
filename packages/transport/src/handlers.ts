/** Attaches the user's handlers to channels. They run outside the async context of the link, and requests get a span. */
import { functionOption, type SpanOptions, withSpan } from '@quorate/runtime';
import { detached } from '@quorate/runtime/internal';
import type { Message, NodeId, Unsubscribe } from './contract.js';
import type { ChannelTable, Responder } from './core/channels.js';
import { TransportError } from './errors.js';

/** Adds a handler of a channel's messages. */
export function addSubscriber(
  channels: ChannelTable,
  channel: string,
  handle: (message: Message) => void,
): Unsubscribe {
  functionOption('handle', handle);
  const one = channels.named(channel);
  // A separate function, so that one handler can be subscribed twice and unsubscribed once.
  const subscriber = (message: Message): unknown => detached(() => handle(message));
  one.subscribers = [...one.subscribers, subscriber];
  return () => {
    one.subscribers = one.subscribers.filter((other) => other !== subscriber);
  };
}

/** Gives a channel its one handler of requests. */
export function addResponder(
  channels: ChannelTable,
  self: NodeId,
  channel: string,
  handle: Responder,
): Unsubscribe {
  functionOption('handle', handle);
  const one = channels.named(channel);
  if (one.responder !== undefined) {
    throw new TransportError(
      'ALREADY_HANDLED',
      `channel ${JSON.stringify(channel)} already has a handler; unsubscribe it first`,
      { definite: true },
    );
  }
  const responder: Responder = (request) =>
    detached(() =>
      withSpan(
        () => callSpan('server', channel, self, request.from, request.traceparent),
        () => handle(request),
      ),
    );
  one.responder = responder;
  return () => {
    if (one.responder === responder) one.responder = undefined;
  };
}

/** The span of a request, on the side that asks or on the one that answers. */
export function callSpan(
  kind: 'client' | 'server',
  channel: string,
  self: NodeId,
  peer: NodeId,
  traceparent?: string,
): SpanOptions {
  return {
    name: `request ${channel}`,
    kind,
    attributes: { 'quorate.transport.channel': channel, 'quorate.node': self, 'quorate.peer': peer },
    causes: traceparent === undefined ? [] : [{ traceparent }],
  };
}
