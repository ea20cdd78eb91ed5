export { hasApacheKafka, type KafkaCluster, type KafkaOptions, startKafka } from './apache-kafka.js';
export { isolated, service } from './api.js';
export { chromiumPath } from './chromium-path.js';
export { compiled } from './compiled.js';
export { condaPrograms } from './conda.js';
export {
  type Counted,
  countedMysql,
  countedPostgres,
  countedRedis,
  countedSqlite,
  elementsVisited,
} from './counted-reads.js';
export { type CuttingRelay, cuttingRelay } from './cutting-relay.js';
export type { ServiceName } from './descriptor.js';
export { startEtcdMembers } from './etcd-members.js';
export { type FreshDatabase, freshDatabase } from './fresh-database.js';
export type { Instance, InstanceOptions } from './instance.js';
export { withLogin } from './login.js';
export {
  type MongoCluster,
  type MongoReplicaSet,
  startMongoCluster,
  startMongoReplicaSet,
  startMongoStandalone,
} from './mongo-topologies.js';
export { type OwnPostgres, type PostgresOptions, startPostgres } from './own-postgres.js';
export { claimPorts, freePorts } from './ports.js';
export { TWO_PHASE } from './services/postgres.js';
export { withMongo } from './services/mongodb.js';
export { type InstalledPrisma, installPrisma } from './prisma.js';
export { startRabbitmqCluster } from './rabbitmq-cluster.js';
export {
  type RedisCluster,
  type RedisSentinel,
  startRedisCluster,
  startRedisSentinel,
} from './redis-topologies.js';
export { type CountingRelay, countingRelay, delayingRelay, type TcpRelay } from './round-trips.js';
export { S3_CREDENTIALS, startS3 } from './s3-server.js';
export { ServiceUnavailableError } from './source.js';
export { startStandby } from './standby.js';
export { variants } from './variants.js';
export { mostStepsPerTurn } from './work-per-turn.js';
