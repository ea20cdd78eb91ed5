// The parts of atomic commit, with participants of the user's own that keep nothing.
import {
  AtomicCommitError,
  createTransactionManager,
  type DecisionLog,
  type Participant,
} from '@quorate/atomic-commit';
import { logDecisions } from '@quorate/atomic-commit/durable-log';
import { threePhaseDecisions } from '@quorate/atomic-commit/three-phase';
import { remoteParticipant, serveParticipant } from '@quorate/atomic-commit/transport';
import { createMemoryLog } from '@quorate/durable-log';
import { createMemoryNetwork, createTransport, type Transport } from '@quorate/transport';
import type { Patient, Stage, StuckRow } from '../../silence/stuck-days.js';
import { row } from './scenery.js';

const never = (): boolean => false;

/** While `isStandby`, it lists and ends branches as ever, and cannot prepare. */
function participant(name: string, isStandby: () => boolean): Participant<undefined> {
  const finish = () => Promise.resolve('done' as const);
  const branch = {
    tx: undefined,
    hasChanges: () => Promise.resolve(true),
    prepare: () =>
      isStandby()
        ? Promise.reject(new AtomicCommitError('PARTICIPANT_READ_ONLY', 'it is a standby'))
        : Promise.resolve(undefined),
    commitAlone: () => Promise.resolve(),
    finish,
    leave: () => undefined,
  };
  return { name, begin: () => Promise.resolve(branch), inDoubt: () => Promise.resolve([]), finish };
}

function manager(
  { runtime, tell: onError, defer }: Stage,
  left: Participant,
  decisions: DecisionLog = logDecisions(createMemoryLog()),
): Patient {
  const participants = [left, participant('right', never)];
  const part = createTransactionManager({ name: 'shop', participants, decisions, runtime, onError });
  defer(() => part.close({ drainMs: 0 }));
  let done = 0;
  const work = () => part.atomic(participants, () => Promise.resolve()).then(() => done++);
  return { health: () => part.health(), work, done: () => done };
}

async function pair({ runtime, defer }: Stage) {
  const network = createMemoryNetwork({ runtime, latencyMs: 1 });
  const open = async (id: string): Promise<Transport> => {
    const transport = createTransport(network.link(id), { runtime });
    defer(() => transport.close({ drainMs: 0 }));
    await transport.start();
    return transport;
  };
  return { network, a: await open('a'), b: await open('b') };
}

function withFullLog(stage: Stage): Promise<Patient> {
  const decisions = new Proxy(logDecisions(createMemoryLog()), {
    get(target, name) {
      const isWrite = name === 'decide' || name === 'openEpoch';
      if (isWrite && stage.isBad()) return () => Promise.reject(new Error('disk is full'));
      const member: unknown = Reflect.get(target, name);
      return typeof member === 'function' ? (member.bind(target) as unknown) : member;
    },
  });
  return Promise.resolve(manager(stage, participant('left', never), decisions));
}

async function served(stage: Stage): Promise<Patient> {
  const { a, b } = await pair(stage);
  const part = serveParticipant(b, { participant: participant('left', stage.isBad), operations: {} });
  stage.defer(() => part.close({ drainMs: 0 }));
  return {
    ...manager(stage, remoteParticipant(a, { name: 'left', node: 'b' })),
    health: () => part.health(),
  };
}

async function threePhase(stage: Stage): Promise<Patient> {
  const { network, a, b } = await pair(stage);
  const member = (transport: Transport) =>
    threePhaseDecisions({ transport, members: ['a', 'b'], storage: createMemoryLog(), onError: stage.tell });
  const [part, other] = [member(a), member(b)];
  stage.defer(() => [part.close(), other.close()]);
  return {
    ...manager(stage, participant('left', never), part),
    health: () => part.health(),
    spoil: () => network.sever('a', 'b'),
    cure: () => network.restore('a', 'b'),
  };
}

const STANDBY = {
  withinMs: 1_000,
  cause: /PARTICIPANT_READ_ONLY/,
  becomes: 'degraded',
  told: 'caller',
} as const;

export const rows: StuckRow[] = [
  row('TransactionManager', 'decisions cannot be stored', { ...STANDBY, cause: /disk is full/ }, withFullLog),
  row('TransactionManager', 'a participant cannot prepare', STANDBY, (stage) =>
    Promise.resolve(manager(stage, participant('left', stage.isBad))),
  ),
  row('ServedParticipant', 'it cannot prepare', STANDBY, served),
  row(
    'ThreePhaseDecisions',
    'a member is missing',
    { ...STANDBY, withinMs: 6_000, cause: /no answer from b/, told: 'once' },
    threePhase,
  ),
];
