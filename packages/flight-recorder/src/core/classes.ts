// The classes whose instances a recording may hold. Reading a file creates no others.
import { paxosClasses } from '@quorate/paxos-core';
import { raftClasses } from '@quorate/raft-core';
import {
  EffectBuffer,
  ElectionTimer,
  EntryLog,
  ForwardFilter,
  InflightWindow,
  ProposalsInDoubt,
  ReadRounds,
} from '@quorate/replicated-log/core';
import { SeededRandom } from '@quorate/runtime';
import { zabClasses } from '@quorate/zab-core';

const classes = Object.entries<{ readonly prototype: object }>({
  ...{ Object, SeededRandom },
  ...{ EffectBuffer, ElectionTimer, EntryLog, ForwardFilter, InflightWindow, ProposalsInDoubt, ReadRounds },
  ...raftClasses,
  ...paxosClasses,
  ...zabClasses,
});

export const PROTOTYPES = new Map(classes.map(([name, { prototype }]) => [name, prototype]));
export const CLASS_NAMES = new Map<unknown, string>(
  classes.map(([name, { prototype }]) => [prototype, name]),
);
