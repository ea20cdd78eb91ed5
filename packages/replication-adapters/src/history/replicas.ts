/** The objects that users hold. Each passes its calls to the node that runs at the moment. */
import { type Health, optionNames } from '@quorate/runtime';
import { GROUP_SOURCE, type GroupSource } from './group-source.js';
import type {
  CallOptions,
  CloseOptions,
  Conflict,
  MergingCounter,
  MergingMap,
  MergingSet,
  MultiPrimaryReplicated,
  PrimaryReplicated,
  PrimaryStatus,
  QuorumReplicated,
  QuorumStatus,
  ReadLevel,
  ReadResult,
  Replicated,
  WriteOptions,
  WriteResult,
} from '../contract.js';
import type { ReplicatedData } from '../data/contract.js';
import { CALL, type CallSettings, CLOSE, READ } from '../data/call-settings.js';
import { DataCalls } from '../data/calls.js';
import { checkLevelName } from '../data/input.js';
import type { DataSource } from '../data/source.js';
import type { ChangeMembersOptions, GroupMember, MemberChange, MemberStatus } from '../members/contract.js';
import type { SupervisedNode, Supervisor } from './supervisor.js';

/** The node behind an interface of users. */
export type NodeOf<R> = Omit<
  R,
  'close' | 'health' | keyof GroupMember | keyof ReplicatedData<unknown> | typeof Symbol.asyncDispose
> &
  SupervisedNode &
  OwnStatus<R> & { readonly data: R extends ReplicatedData<infer T> ? DataSource<T> : never };

/** The part of `status()` that only the node of a mode knows. */
type OwnStatus<R> = R extends { status(): infer S extends PrimaryStatus | QuorumStatus }
  ? { status(): Omit<S, keyof MemberStatus> }
  : unknown;

/** The calls of every mode. */
export class Replica<T, N extends NodeOf<Replicated<T>>> extends DataCalls<T> {
  constructor(
    protected readonly supervisor: Supervisor<N>,
    calls: CallSettings,
  ) {
    super(supervisor.runtime, () => supervisor.node.data, calls);
  }

  async write(key: string, value: T, options: WriteOptions = {}): Promise<WriteResult> {
    const { node, service } = this.supervisor;
    return service.write(node.write(key, value, this.calls.ofWrite(options)));
  }

  async delete(key: string, options: WriteOptions = {}): Promise<WriteResult> {
    const { node, service } = this.supervisor;
    return service.write(node.delete(key, this.calls.ofWrite(options)));
  }

  async read(
    key: string,
    options: CallOptions & { readonly level?: ReadLevel } = {},
  ): Promise<ReadResult<T> & Awaited<ReturnType<N['read']>>> {
    const checked = this.calls.of(options, READ);
    checkLevelName(checked.level);
    return this.supervisor.node.read(key, checked) as Promise<ReadResult<T> & Awaited<ReturnType<N['read']>>>;
  }

  status(): MemberStatus {
    return this.supervisor.status();
  }

  changeMembers(change: MemberChange, options?: ChangeMembersOptions): Promise<readonly string[]> {
    return this.supervisor.changeMembers(change, options);
  }

  [GROUP_SOURCE](options: CallOptions): Promise<GroupSource> {
    return this.supervisor.groupSource(options);
  }

  health(): Health {
    return this.supervisor.health();
  }

  async close(options: CloseOptions = {}): Promise<void> {
    return this.supervisor.close(optionNames('options', options, CLOSE));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/** A member of a group with one primary. */
export class PrimaryMember<T> extends Replica<T, NodeOf<PrimaryReplicated<T>>> {
  override status(): PrimaryStatus {
    return { ...this.supervisor.lastNode.status(), ...super.status() };
  }

  async stepDown(options: CallOptions = {}): Promise<void> {
    return this.supervisor.node.stepDown(this.calls.of(options, CALL));
  }
}

/** A member of a group without a primary. */
export class QuorumMember<T, N extends NodeOf<QuorumReplicated<T>>> extends Replica<T, N> {
  override status(): QuorumStatus {
    return { ...this.supervisor.lastNode.status(), ...super.status() };
  }

  async *conflicts(): AsyncIterable<Conflict<T>> {
    yield* this.supervisor.node.conflicts();
  }
}

/** A member of a group with several primaries. */
export class MultiPrimaryMember<T> extends QuorumMember<T, NodeOf<MultiPrimaryReplicated<T>>> {
  counter(key: string): MergingCounter {
    const counter = (): MergingCounter => this.supervisor.node.counter(key);
    return {
      add: async (amount, options = {}) => counter().add(amount, this.calls.of(options, CALL)),
      value: async (options = {}) => counter().value(this.calls.of(options, CALL)),
    };
  }

  set<V>(key: string): MergingSet<V> {
    const set = (): MergingSet<V> => this.supervisor.node.set(key);
    return {
      add: async (elements, options = {}) => set().add(elements, this.calls.of(options, CALL)),
      delete: async (elements, options = {}) => set().delete(elements, this.calls.of(options, CALL)),
      values: async (options = {}) => set().values(this.calls.of(options, CALL)),
    };
  }

  map<V>(key: string): MergingMap<V> {
    const map = (): MergingMap<V> => this.supervisor.node.map(key);
    return {
      set: async (field, value, options = {}) => map().set(field, value, this.calls.of(options, CALL)),
      delete: async (field, options = {}) => map().delete(field, this.calls.of(options, CALL)),
      entries: async (options = {}) => map().entries(this.calls.of(options, CALL)),
    };
  }
}
