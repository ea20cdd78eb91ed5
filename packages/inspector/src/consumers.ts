import { inspect } from 'node:util';
import { listPanel, type Panel, type PanelRow } from '@quorate/inspector';
import { type Broker, type ReceivedMessage, UnusableMessageError } from '@quorate/outbox-and-event-sync';
import { describeError, type Runtime, systemRuntime } from '@quorate/runtime';

/** A panel, and the way to subscribe so that it sees the messages. */
export interface ConsumerPanel<T extends object> extends Panel {
  /** The `subscribe` of the broker, watched. */
  readonly subscribe: Broker<T>['subscribe'];
}

interface Group {
  handled: number;
  dead: number;
  /** The age of the last message when it was handled. */
  lagMs: number;
}

interface Sighting {
  readonly group: string;
  readonly message: ReceivedMessage;
  readonly state: 'running' | 'blocks its key' | 'failing' | 'dead';
  readonly reason: string | undefined;
}

/** The default of `retry.attempts`. */
const ATTEMPTS = 10;
/** Older sightings are forgotten, so that a flood of dead letters takes bounded memory. */
const MAX_SIGHTINGS = 1_000;

/**
 * A panel of the consumers in this process that subscribe through it: each group with its lag, and the last 1,000 messages that
 * are running, failing or dead, with their causes. The search finds them by their payload.
 *
 * It sees what handlers see. Lag is the age of the oldest message in work, or else of the last one when it was handled; messages
 * that still wait in the broker, or that a schema refused, are not shown. A failing message that another member takes over stays
 * listed. To handle dead letters again, subscribe to their topic.
 */
export function consumerPanel<T extends object>(
  broker: Pick<Broker<T>, 'subscribe'>,
  { runtime = systemRuntime }: { readonly runtime?: Runtime } = {},
): ConsumerPanel<T> {
  const groups = new Map<string, Group>();
  const sightings = new Map<string, Sighting>();
  const ageOf = ({ createdAt }: ReceivedMessage): number =>
    Math.max(0, Math.round(runtime.now() - createdAt));

  const subscribe: Broker<T>['subscribe'] = (topics, group, handler, options = {}) => {
    const counts = groups.get(group) ?? { handled: 0, dead: 0, lagMs: 0 };
    groups.set(group, counts);
    const watched: typeof handler = async (received, signal) => {
      const message = received as ReceivedMessage;
      const id = `${group} ${message.id}`;
      const note = (state: Sighting['state'], reason?: string): void => {
        sightings.set(id, { group, message, state, reason });
        if (sightings.size > MAX_SIGHTINGS) sightings.delete(sightings.keys().next().value ?? '');
      };
      if (message.attempts === 0) note('running');
      try {
        await handler(received, signal);
        sightings.delete(id);
        counts.handled++;
        counts.lagMs = ageOf(message);
      } catch (error) {
        const isLast =
          message.attempts + 1 >= (options.retry?.attempts ?? ATTEMPTS) ||
          error instanceof UnusableMessageError;
        if (signal.aborted) sightings.delete(id);
        else if (isLast) {
          counts.dead++;
          note('dead', describeError(error));
        } else note(options.orderBy === 'none' ? 'failing' : 'blocks its key', describeError(error));
        throw error;
      }
    };
    return broker.subscribe(topics, group, watched, options);
  };

  const rowOf = ([id, { group, message, state, reason }]: [string, Sighting]): PanelRow => ({
    id,
    cells: {
      group,
      state,
      topic: message.topic,
      key: message.key,
      attempts: message.attempts + 1,
      'lag, ms': state === 'dead' ? undefined : ageOf(message),
      reason,
    },
    detail: `${reason ?? ''}\n\n${inspect(message, { depth: 8, customInspect: false })}`.trim(),
    alert: reason !== undefined,
  });
  const panel = listPanel({
    name: 'Consumers',
    columns: ['group', 'state', 'topic', 'key', 'attempts', 'lag, ms', 'reason'],
    charts: ['most lag, ms'],
    list() {
      const open = [...sightings.values()].filter(({ state }) => state !== 'dead');
      const totals = [...groups].map(([group, { handled, dead, lagMs }]) => {
        const ages = open.filter((one) => one.group === group).map(({ message }) => ageOf(message));
        return {
          id: group,
          cells: {
            group,
            state: `${handled} handled, ${dead} dead`,
            'lag, ms': ages.length > 0 ? Math.max(...ages) : lagMs,
          },
        };
      });
      return {
        rows: [...totals, ...[...sightings].map(rowOf)],
        summary: {
          'most lag, ms': Math.max(0, ...totals.map(({ cells }) => cells['lag, ms'])),
          'blocked keys': open.filter(({ state }) => state === 'blocks its key').length,
        },
      };
    },
  });
  return { ...panel, subscribe };
}
