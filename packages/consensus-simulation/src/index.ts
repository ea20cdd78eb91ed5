export { Cluster, type ClusterOptions } from './cluster.js';
export { Violation } from './violation.js';
export { checkCodec, parts, plain } from './codec-checks.js';
export { CALM, type Faults, swarm } from './cluster-faults.js';
export {
  PARTIAL_PARTITIONS,
  type PartialPartition,
  partialGroups,
  partialPartition,
} from './partial-partition.js';
export { catchUpScenario } from './catch-up-scenario.js';
export { historyScenario } from './history-scenario.js';
export { operatorScenario } from './operator-scenario.js';
export type { Draw, Protocol, ProtocolRun } from './protocol.js';
export { consensusScenario, type Plan } from './scenario.js';
