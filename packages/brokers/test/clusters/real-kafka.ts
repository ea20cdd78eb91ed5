import { retry, systemRuntime } from '@quorate/runtime';
import { type KafkaCluster, type KafkaOptions, startKafka } from '@quorate/testing';
import kafkajs, { type AclEntry } from 'kafkajs';
import { operatorOf } from '../integration/kafka-variants.js';

/** Settings with which sessions of the new group protocol are as long as those that the adapter asks of the classic one. */
export function sessionsOf(ms = 10_000): Record<string, string> {
  return {
    'group.min.session.timeout.ms': String(Math.min(ms, 6_000)),
    'group.consumer.min.session.timeout.ms': String(ms),
    'group.consumer.session.timeout.ms': String(ms),
    'group.consumer.min.heartbeat.interval.ms': String(ms / 10),
    'group.consumer.heartbeat.interval.ms': String(ms / 10),
  };
}

/** Kafka and never the mock. */
export async function realKafka(options: KafkaOptions = {}): Promise<KafkaCluster> {
  const settings = { ...sessionsOf(), ...options.settings };
  const cluster = await startKafka({ ...options, settings });
  if (cluster.isMock) throw new Error('these tests need Kafka itself; install Java 17 and Maven');
  // The first group makes the server create its topic of offsets.
  await using operator = await operatorOf(cluster.brokers);
  await retry(systemRuntime, () => operator.admin.fetchOffsets({ groupId: 'first' }), {
    attempts: 100,
    maxMs: 1_000,
  });
  return cluster;
}

/** The ACLs that the manual asks for, on the topic and the group of this name. */
export function aclsOf(user: string, right: 'read' | 'write', resourceName: string): AclEntry[] {
  const { AclOperationTypes, AclPermissionTypes, AclResourceTypes, ResourcePatternTypes } = kafkajs;
  const { TOPIC, GROUP } = AclResourceTypes;
  return (right === 'read' ? [GROUP, TOPIC] : [TOPIC]).map((resourceType) => ({
    resourceType,
    resourceName,
    resourcePatternType: ResourcePatternTypes.LITERAL,
    principal: `User:${user}`,
    host: '*',
    operation: right === 'read' ? AclOperationTypes.READ : AclOperationTypes.WRITE,
    permissionType: AclPermissionTypes.ALLOW,
  }));
}
