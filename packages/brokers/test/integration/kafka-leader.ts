import type { PartitionAssigner } from 'kafkajs';

/** The mock cluster refuses a member that asks for its partitions after the leader has sent them. Kafka does not. */
export const leaderLast =
  (create: PartitionAssigner): PartitionAssigner =>
  (config) => {
    const assigner = create(config);
    return {
      ...assigner,
      async assign(group) {
        for (let trip = 0; trip < 20; trip++) await config.cluster.refreshMetadata();
        return assigner.assign(group);
      },
    };
  };
