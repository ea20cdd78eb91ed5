import { memoryStore, type ReplicaStore } from '@quorate/replication-adapters';

/** A copy of a store in memory, as it is at the moment of the call. */
export async function copyOf(store: ReplicaStore): Promise<ReplicaStore> {
  const [{ epoch, notes }, entries] = await Promise.all([store.load(), store.read(0, Infinity)]);
  const copy = memoryStore();
  await copy.append({ epoch, notes }, 0, entries);
  return copy;
}

/** A store whose content can be replaced under the hands of its node. */
export class ChangingDisk implements ReplicaStore {
  constructor(public content = memoryStore()) {}

  load: ReplicaStore['load'] = () => this.content.load();
  append: ReplicaStore['append'] = (...call) => this.content.append(...call);
  truncate: ReplicaStore['truncate'] = (...call) => this.content.truncate(...call);
  get: ReplicaStore['get'] = (key) => this.content.get(key);
  at: ReplicaStore['at'] = (seq) => this.content.at(seq);
  read: ReplicaStore['read'] = (...call) => this.content.read(...call);
  compact: ReplicaStore['compact'] = (...call) => this.content.compact(...call);
}
