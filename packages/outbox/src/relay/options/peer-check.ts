/** Notices running relays whose topics do not go together with those of this one. */
import { type ErrorReporter, identifierOption, InvalidOptionError } from '@quorate/runtime';
import { describeValue } from '@quorate/runtime/internal';
import type { LiveRelay } from '../../core/topics.js';
import { OutboxError } from '../../errors.js';

/** Gets the other relays after each heartbeat. Must not throw. */
export type PeerCheck = (peers: readonly LiveRelay[]) => void;

/** One function for all topics never gets those that have a handler elsewhere. Reports each once, unless `localTopics` names it. */
export function peerCheck(
  { publish, localTopics }: { readonly publish: object; readonly localTopics?: unknown },
  report: ErrorReporter,
): PeerCheck | undefined {
  if (localTopics !== undefined && (typeof publish !== 'function' || !Array.isArray(localTopics)))
    throw new InvalidOptionError(
      'localTopics',
      localTopics,
      'an array of topics, beside one function as `publish`',
    );
  if (typeof publish !== 'function') return undefined;
  const known = new Set(localTopics?.map((topic, at) => identifierOption(`localTopics[${at}]`, topic)));
  return (peers) => {
    for (const topic of peers.flatMap(({ topics }) => topics ?? [])) {
      if (known.has(topic)) continue;
      known.add(topic);
      const error = new OutboxError(
        'TOPIC_TAKEN',
        `another relay has a handler for ${describeValue(topic)}, so this one does not get that topic. To handle it and send it ` +
          'to a broker too, use the options `broker` and `publishes`; to keep it local, name it in `localTopics`',
      );
      report(error, 'some events are not published');
    }
  };
}
