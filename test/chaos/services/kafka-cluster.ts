// Three nodes of Kafka are dear to start, so all seeds of a process share them. Each seed has new topics, and so new offsets.
import { type Instance, type KafkaCluster, startKafka } from '@quorate/testing';
import { sessionsOf } from '../../../packages/brokers/test/clusters/real-kafka.js';
import { operatorOf, VARIANTS } from '../../../packages/brokers/test/integration/kafka-variants.js';
import { SERVICES, TOPOLOGY } from './topology.js';

/** The servers of a run's broker. */
export interface BrokerServers extends AsyncDisposable {
  readonly url: string;
  readonly nodes: readonly Instance[];
  /** An emulator keeps its messages in memory, so it is frozen where a server is killed. */
  readonly isEmulated: boolean;
  /** For a server that does not create topics by itself. */
  readonly createTopics?: (topics: readonly string[]) => Promise<void>;
}

const TOPICS = SERVICES.flatMap((service) => [TOPOLOGY[service].publishes, `${service}.dead`]);

/** The cluster that the last seed has left in good order. */
let spare: KafkaCluster | undefined;

/** The seeds take the installed clients in turns. The address names the client after a `#`. */
export async function kafkaServers(
  seed: number,
  log: (line: string) => void,
  size = 3,
): Promise<BrokerServers> {
  const cluster = spare ?? (await startKafka({ nodes: size, settings: sessionsOf() }));
  spare = undefined;
  const { brokers, nodes } = cluster;
  if (cluster.isMock) return { ...cluster, url: brokers.join(), isEmulated: true };
  const variant = VARIANTS[seed % VARIANTS.length] ?? 'kafkajs';
  log(`${nodes.length} nodes of Kafka ${nodes[0]?.version ?? ''}, with ${variant}`);
  const createTopics = async (topics: readonly string[]): Promise<void> => {
    await using operator = await operatorOf(brokers);
    for (const topic of topics) await operator.create(topic, 3);
  };
  await createTopics(TOPICS);
  return {
    createTopics,
    url: `${brokers.join()}#${variant}`,
    nodes,
    isEmulated: false,
    async [Symbol.asyncDispose]() {
      const isClean =
        nodes.every(({ isRunning }) => isRunning) &&
        (await deleteTopics(brokers).then(
          () => true,
          () => false,
        ));
      if (isClean) spare = cluster;
      else await cluster[Symbol.asyncDispose]();
    },
  };
}

async function deleteTopics(brokers: string[]): Promise<void> {
  await using operator = await operatorOf(brokers);
  await operator.admin.deleteTopics({ topics: TOPICS, timeout: 60_000 });
}
