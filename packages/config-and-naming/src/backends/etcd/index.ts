export { etcdBackend, type EtcdBackendOptions } from './backend.js';
export type { EtcdClient } from './keyspace.js';
