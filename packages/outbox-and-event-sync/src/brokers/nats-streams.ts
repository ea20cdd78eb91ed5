// The streams and consumers of the broker on the server, and the subjects that their filters match.
import { BrokerError } from '@quorate/outbox-and-event-sync';

/** The methods of the manager of `@nats-io/jetstream` that the broker calls. */
export interface JetStreamAdmin {
  readonly streams: {
    names?(subject: string): AsyncIterable<string>;
    info(stream: string): Promise<unknown>;
    add(config: Readonly<Record<string, unknown>> & { name: string }): Promise<unknown>;
    update?(stream: string, config: object): Promise<unknown>;
    getMessage(
      stream: string,
      query: { last_by_subj: string },
    ): Promise<{ readonly seq: number; readonly data: Uint8Array } | null>;
  };
  readonly consumers: {
    add(stream: string, config: object): Promise<unknown>;
    update?(stream: string, consumer: string, config: object): Promise<unknown>;
    delete?(stream: string, consumer: string): Promise<unknown>;
    list(stream: string): AsyncIterable<{ readonly config: { readonly filter_subject?: string } }>;
  };
}

interface StreamInfo {
  readonly config: { readonly num_replicas: number };
  readonly cluster?: { readonly name?: string };
}

interface ConsumerCounts {
  readonly name: string;
  readonly num_pending: number;
  readonly num_ack_pending: number;
}

/** The fewest replicas that outlive a server. */
const SAFE_REPLICAS = 3;
/** Codes of JetStream's errors: no suitable peers, insufficient resources, replicas without a cluster. */
const TOO_FEW_SERVERS: readonly unknown[] = [10_005, 10_023, 10_074];
const STREAM_EXISTS = 10_058;
const NO_CONSUMER = 10_014;
const CONSUMER_EXISTS = 10_148;

const codeOf = (error: unknown): unknown => (error as { code?: unknown } | undefined)?.code;

/**
 * Creates a stream unless it exists, and raises its replicas to `replicas`. Without that number a new stream gets three
 * where there are servers for them. Returns a warning if one server of a cluster has the only copy.
 */
export async function ensureStream(
  { streams }: JetStreamAdmin,
  name: string,
  config: object,
  replicas: number | undefined,
): Promise<BrokerError | undefined> {
  const add = (count: number): Promise<unknown> =>
    streams.add({ name, subjects: [`${name}.>`], num_replicas: count, ...config }).catch((error: unknown) => {
      if (codeOf(error) === STREAM_EXISTS) return streams.info(name);
      if (!TOO_FEW_SERVERS.includes(codeOf(error)) || count === 1) throw error;
      if (replicas === undefined) return add(1);
      throw new BrokerError(
        'BROKER_REFUSED',
        `NATS has no ${count} servers with room for stream ${JSON.stringify(name)}; add servers, or lower replicas`,
        { cause: error },
      );
    });
  const info = (await streams.info(name).catch(() => add(replicas ?? SAFE_REPLICAS))) as StreamInfo;
  const found = info.config.num_replicas;
  if (replicas !== undefined && found < replicas) await streams.update?.(name, { num_replicas: replicas });
  if (replicas !== undefined || found > 1 || !info.cluster?.name) return undefined;
  return new BrokerError(
    'BROKER_UNSAFE',
    `stream ${JSON.stringify(name)} is on one server of the cluster, and stops or is lost with it; set replicas: 3, ` +
      'or replicas: 1 to accept that',
  );
}

/** Creates a durable consumer, or changes the one that exists. From NATS 2.10 on these are different requests. */
export async function ensureConsumer(
  { consumers }: JetStreamAdmin,
  stream: string,
  name: string,
  config: object,
): Promise<void> {
  try {
    await consumers.add(stream, { durable_name: name, ...config });
  } catch (error) {
    if (codeOf(error) !== CONSUMER_EXISTS || consumers.update === undefined) throw error;
    await consumers.update(stream, name, config);
  }
}

/** Counts the messages that these consumers have not acknowledged. */
export async function lagOf(
  { consumers }: JetStreamAdmin,
  stream: string,
  names: readonly string[],
): Promise<number> {
  let count = 0;
  for await (const info of consumers.list(stream)) {
    const { name, num_pending: unread, num_ack_pending: held } = info as unknown as ConsumerCounts;
    if (names.includes(name)) count += unread + held;
  }
  return count;
}

/** Deletes a consumer if it exists. The stream then drops the messages that only it waited for. */
export async function removeConsumer(
  { consumers }: JetStreamAdmin,
  stream: string,
  name: string,
): Promise<void> {
  if (consumers.delete === undefined)
    throw new BrokerError('BROKER_UNSUPPORTED', 'this client of NATS cannot delete consumers');
  await consumers.delete(stream, name).catch((error: unknown) => {
    if (codeOf(error) !== NO_CONSUMER) throw error;
  });
}

/** Lists the consumers of a stream, and returns the test whether any of them gets a subject. */
export async function awaitedSubjects(
  { consumers }: JetStreamAdmin,
  stream: string,
): Promise<(subject: string) => boolean> {
  const filters = new Set<string>();
  for await (const { config } of consumers.list(stream)) {
    const { filter_subject: one, filter_subjects: several } = config as {
      filter_subject?: string;
      filter_subjects?: readonly string[];
    };
    for (const filter of several?.length ? several : [one]) filters.add(filter?.length ? filter : '>');
  }
  const patterns = [...filters].filter((filter) => /[*>]/.test(filter)).map((filter) => filter.split('.'));
  return (subject) =>
    filters.has(subject) || patterns.some((pattern) => matches(pattern, subject.split('.')));
}

/** `*` stands for one token, and a last `>` for one or more. */
function matches(pattern: readonly string[], tokens: readonly string[]): boolean {
  const fits = pattern.at(-1) === '>' ? tokens.length >= pattern.length : tokens.length === pattern.length;
  return fits && pattern.every((part, at) => part === '*' || part === '>' || part === tokens[at]);
}
