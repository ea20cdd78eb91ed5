/** The handlers of a linked relay, one for each kind of row in `routes.ts`. */
import {
  NonRetryableError,
  RetryAfterError,
  type TopicHandlers,
  type TopicOptions,
  withPayloadSchema,
} from '@quorate/outbox';
import { CALL_WEIGHT, type LiveRelay, type MessageTable, ON_PEERS } from '@quorate/outbox/internal';
import { InvalidOptionError } from '@quorate/runtime';
import { describeValue } from '@quorate/runtime/internal';
import type { Dialect, SqlTransaction } from '@quorate/sql';
import { BrokerError } from '../errors.js';
import { asCloudEvent, UNUSABLE_HEADER } from './formats.js';
import type { LinkSettings } from './link-options.js';
import { type AnyMessage, markOf, outgoingRow, outgoingTopic, routeOf } from './routes.js';
import { sender } from './sender.js';

/** The service's database, as the handlers use it. */
export interface LinkStore {
  readonly table: MessageTable;
  /** Runs `work` in a transaction, unless the inbox has the mark. */
  readonly once: (
    mark: AnyMessage,
    signal: AbortSignal,
    work: (tx: SqlTransaction<Dialect>) => unknown,
  ) => Promise<unknown>;
}

/** An outage of the broker is no fault of an event, so it makes no dead letters. */
const SEND_RETRIES = { maxAttempts: Infinity, backoff: { minMs: 100, maxMs: 10_000 } };
/** Events that are sent together share a request, so sixteen of them take one slot of the relay. */
const SEND_WEIGHT = { [CALL_WEIGHT]: 1 / 16 };
/** The wait of a received event in a replica that does not subscribe to it, as during a deployment. */
const NO_SUBSCRIBER_MS = 5_000;

/** The local handlers together with those of the link. */
export function linkedHandlers(
  settings: LinkSettings,
  { table, once }: LinkStore,
  local: ReadonlyMap<string, TopicOptions>,
): TopicHandlers {
  const { broker, service, format, publishes, subscribes, schemas } = settings;
  const send = sender(broker);

  async function handle(stored: AnyMessage, signal: AbortSignal): Promise<unknown> {
    const { route, message } = routeOf(stored);
    if (route === 'received' || !publishes.has(message.topic)) return receive(message, signal);
    if (route !== 'copied')
      await once(markOf(message, message.seq), signal, (tx) => table.insert(tx, [outgoingRow(message)]));
    return local.get(message.topic)?.handle(message, signal);
  }

  function receive(message: AnyMessage, signal: AbortSignal): Promise<unknown> {
    const { topic, headers } = message;
    const [subscriber, schema, flaw] = [subscribes.get(topic), schemas?.[topic], headers[UNUSABLE_HEADER]];
    if (subscriber === undefined)
      throw new RetryAfterError(NO_SUBSCRIBER_MS, {
        usesAttempt: false,
        cause: `this replica does not subscribe to ${describeValue(topic)}`,
      });
    if (flaw !== undefined) throw new NonRetryableError(`the message cannot be read: ${flaw}`);
    const run = (parsed: AnyMessage): Promise<unknown> =>
      once(markOf(message), signal, (tx) => subscriber.handle(tx, parsed, signal));
    return schema === undefined ? run(message) : withPayloadSchema(schema, run)(message, signal);
  }

  const handlers = new Map(local);
  for (const topic of publishes) {
    handlers.set(topic, { ...local.get(topic), handle });
    handlers.set(outgoingTopic(topic), {
      ...SEND_RETRIES,
      ...SEND_WEIGHT,
      handle(stored, signal) {
        const message = { ...stored, topic };
        return send(format === 'json' ? message : asCloudEvent(message, service), signal);
      },
    });
    if (local.has(topic)) handlers.set(handlerNotice(topic), { handle });
  }
  for (const [topic, subscriber] of subscribes) {
    if (local.has(topic))
      throw new InvalidOptionError(
        `subscribes.${topic}`,
        subscriber.handle,
        'the only handler of its topic; remove the local one',
      );
    handlers.set(topic, { ...subscriber, handle });
  }
  return { ...Object.fromEntries(handlers), [ON_PEERS]: peerCheck(settings, local) };
}

/** A topic without messages. By taking it, a relay tells the others that it has a local handler for a published topic. */
function handlerNotice(topic: string): string {
  return `${outgoingTopic(topic)}+local`;
}

/** Reports, once for each topic, that a running replica has a handler which the events of this one bypass. */
function peerCheck(
  { publishes, report }: LinkSettings,
  local: ReadonlyMap<string, unknown>,
): (peers: readonly LiveRelay[]) => void {
  const unchecked = new Set([...publishes].filter((topic) => !local.has(topic)));
  return (peers) => {
    for (const topic of unchecked) {
      const hasHandler = ({ topics }: LiveRelay): boolean =>
        topics?.includes(topics.includes(outgoingTopic(topic)) ? handlerNotice(topic) : topic) === true;
      if (!peers.some(hasHandler)) continue;
      unchecked.delete(topic);
      const error = new BrokerError(
        'HANDLERS_DIFFER',
        `another process has a local handler for ${describeValue(topic)}, and this one only sends that topic to the broker; ` +
          'give all replicas the same handlers, or do not start this one',
      );
      report(error, 'some events bypass a local handler');
    }
  };
}
