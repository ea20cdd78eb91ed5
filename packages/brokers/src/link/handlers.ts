/** The handlers of a linked relay, one for each queue in `queues.ts`. */
import {
  type Inbox,
  NonRetryableError,
  RetryAfterError,
  type TopicHandlers,
  type TopicOptions,
  withPayloadSchema,
} from '@quorate/outbox';
import {
  CALL_WEIGHT,
  type LiveRelay,
  ON_PEERS,
  outgoingTopic,
  SEQUENCE_HEADER,
  type StoredRow,
} from '@quorate/outbox/internal';
import { InvalidOptionError } from '@quorate/runtime';
import { describeValue } from '@quorate/runtime/internal';
import type { Dialect, SqlTransaction } from '@quorate/sql';
import type { Arrivals } from './arrivals.js';
import type { Causes } from './causes.js';
import { asCloudEvent, UNUSABLE_HEADER } from './formats.js';
import { DEFAULT_SUBSCRIBER, type LinkSettings } from './link-options.js';
import { ANY_SUBSCRIBER, queueName, type Queues } from './queues.js';
import {
  type AnyMessage,
  arrivalOf,
  changed,
  hashOf,
  markOf,
  outgoingRow,
  readRow,
  type ReadRow,
  rowOf,
  SOURCE_HEADER,
} from './routes.js';
import { sender } from './sender.js';
import type { LinkStore } from './store.js';
import { handlerNotice, type TopicChecks } from './topic-checks.js';

/** The parts of a link that its handlers use. */
export interface HandlerParts {
  readonly store: LinkStore;
  readonly queues: Queues;
  readonly arrivals: Arrivals;
  readonly causes: Causes;
  readonly checks: TopicChecks;
}

/** An outage of the broker is no fault of an event, so it makes no dead letters. */
const SEND_RETRIES = { maxAttempts: Infinity, backoff: { minMs: 100, maxMs: 10_000 } };
/** Events that are sent together share a request, so sixteen of them take one slot of the relay. */
const SEND_WEIGHT = { [CALL_WEIGHT]: 1 / 16 };
/** The wait of a received event in a replica that publishes its topic and does not subscribe to it, as during a deployment. */
const NO_SUBSCRIBER_MS = 5_000;

/** The local handlers together with those of the link. */
export function linkedHandlers(
  settings: LinkSettings,
  { store, queues, arrivals, causes, checks }: HandlerParts,
  local: ReadonlyMap<string, TopicOptions>,
): TopicHandlers {
  const { broker, service, format, publishes, subscribes, schemas } = settings;
  const send = sender(broker);

  /** Handles the default queue of a topic, which alone can hold rows of several routes. */
  async function dispatch(topic: string, stored: AnyMessage, signal: AbortSignal): Promise<unknown> {
    const row = readRow(stored, topic);
    const { route, service: owner = service, message } = row;
    const insert = (next: StoredRow): Promise<unknown> =>
      store.once(changed(message, { id: markOf(message, message.seq) }), signal, (tx) =>
        store.table.insert(tx, [next]),
      );
    const isOurs = owner === service || (route === 'copied' && publishes.has(topic));
    // A process that has not read who has the plain name has written it.
    if (!isOurs)
      return insert(rowOf({ ...arrivalOf(stored), topic: queueName(topic, owner, DEFAULT_SUBSCRIBER) }));
    if (route === 'received') return receive(row, DEFAULT_SUBSCRIBER, signal);
    if (!publishes.has(topic)) {
      checks.reachedOwnSubscriber(topic);
      return receive(row, DEFAULT_SUBSCRIBER, signal);
    }
    if (route !== 'copied') await insert(outgoingRow(rowOf(arrivalOf(message)), service));
    return local.get(topic)?.handle(message, signal);
  }

  function receive(
    { message, options: { occurrence } }: ReadRow,
    name: string,
    signal: AbortSignal,
  ): Promise<unknown> {
    const { topic, headers } = message;
    const [subscriber, schema, flaw] = [
      subscribes.get(topic)?.get(name),
      schemas?.[topic],
      headers[UNUSABLE_HEADER],
    ];
    if (subscriber === undefined)
      throw new RetryAfterError(NO_SUBSCRIBER_MS, {
        usesAttempt: false,
        cause: `this replica does not subscribe to ${describeValue(topic)}`,
      });
    if (flaw !== undefined) throw new NonRetryableError(`the message cannot be read: ${flaw}`);
    const mark = subscriberMark(message, name, occurrence);
    const run = (parsed: AnyMessage): Promise<unknown> =>
      store.once(mark, signal, async (tx, inbox) => {
        if (
          name === DEFAULT_SUBSCRIBER &&
          occurrence !== undefined &&
          (await wasTakenById(tx, inbox, message))
        )
          return;
        await causes.run(tx, mark.id, () => subscriber.handle(tx, parsed, signal));
      });
    return schema === undefined ? run(message) : withPayloadSchema(schema, run)(message, signal);
  }

  const handlers = new Map(local);
  for (const topic of publishes) {
    const handle: TopicOptions['handle'] = (stored, signal) => dispatch(topic, stored, signal);
    handlers.set(queues.local(topic), { ...local.get(topic), handle });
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
  for (const [topic, subscribers] of subscribes) {
    for (const [name, subscriber] of subscribers) {
      if (local.has(topic))
        throw new InvalidOptionError(
          `subscribes.${topic}`,
          subscriber.handle,
          'the only handler of its topic; remove the local one',
        );
      handlers.set(queues.of(topic, name), {
        ...subscriber,
        handle: (stored, signal) =>
          name === DEFAULT_SUBSCRIBER
            ? dispatch(topic, stored, signal)
            : receive(readRow(stored, topic), name, signal),
      });
    }
    if (!arrivals.bringsOtherTopics) continue;
    handlers.set(queues.of(topic, ANY_SUBSCRIBER), {
      maxAttempts: Infinity,
      handle(stored, signal) {
        const { message, options } = readRow(stored, topic);
        return arrivals.distribute([arrivalOf(message, options)], signal);
      },
    });
  }
  const onPeers = (peers: readonly LiveRelay[]): void => {
    checks.checkPeers(peers, local, handlers);
  };
  return { ...Object.fromEntries(handlers), [ON_PEERS]: onPeers };
}

/** The message as the inbox gets it. The subscribers of a service share the inbox, and each has marks and numbers of its own. */
function subscriberMark(message: AnyMessage, name: string, occurrence: string | undefined): AnyMessage {
  const { [SOURCE_HEADER]: source = '', [SEQUENCE_HEADER]: sequence } = message.headers;
  const isDefault = name === DEFAULT_SUBSCRIBER;
  const id =
    isDefault && occurrence === undefined
      ? markOf(message, source)
      : markOf(message, source, name, occurrence);
  if (isDefault || sequence === undefined) return changed(message, { id });
  const own = sequence.replace(/^[^:]+/, (series) => hashOf(`${series} ${name}`));
  return changed(message, { id, headers: { ...message.headers, [SEQUENCE_HEADER]: own } });
}

/**
 * Release 1.0.0 marks an event with `onceForMs` by its id alone, and stores no result. This writes that mark too, so that such a
 * replica drops a duplicate. A mark that such a replica wrote counts for the first occurrence that meets it.
 */
async function wasTakenById(
  tx: SqlTransaction<Dialect>,
  inbox: Inbox,
  message: AnyMessage,
): Promise<boolean> {
  const source = message.headers[SOURCE_HEADER] ?? '';
  const { result } = await inbox.once<true | undefined>(tx, markOf(message, source), () => true);
  if (result === true) return false;
  return (await inbox.once(tx, markOf(message, source, '1.0.0'), () => undefined)).outcome === 'executed';
}
