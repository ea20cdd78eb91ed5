export { checkLinearizable, type CheckLimits, type Verdict } from './core/linearizability.js';
export type { Model, Operation, Outcome } from './core/sequential-model.js';
export {
  casRegisterModel,
  type LockInput,
  lockModel,
  type LockOutput,
  type LockState,
  mapModel,
  type MapInput,
  queueModel,
  type QueueInput,
  type RegisterInput,
  registerModel,
  type RegisterOutput,
  type RegisterValue,
} from './core/models.js';
export type { DelayShape } from './core/delays.js';
export type { TraceRecord } from './core/trace.js';
export {
  createSimDisk,
  type DiskCall,
  type DiskFaults,
  type DiskOptions,
  SimDisk,
  SimDiskError,
  type StandaloneDisk,
} from './disk.js';
export { SimulationStateError, ViolationError, type ViolationPlace } from './errors.js';
export type { FaultKind, FaultName, Target } from './fault-kinds.js';
export type { Fault, FaultRecord } from './faults.js';
export { History, type HistoryEvent, type OpenCall } from './history.js';
export {
  type FaultyStore,
  type HistoryFault,
  type HistoryFaultKind,
  type HistoryFaultMoment,
  type HistoryFaultOptions,
  historyFaults,
} from './history-faults.js';
export { nemesis, type NemesisOptions } from './nemesis.js';
export type { SimNetwork } from './network.js';
export type { FrameScope, NetworkFaults, NetworkOptions } from './network-options.js';
export { type ClockOptions, SimNode, type SimProcess } from './node.js';
export { drawHistory, drawRun, type PageOptions } from './page.js';
export { type PhasesOptions, twoPhases } from './two-phases.js';
export {
  checkSeeds,
  describeFailure,
  replayCommand,
  type RunOptions,
  type RunReport,
  runSeed,
  runSeeds,
  type Scenario,
  ScenarioFailedError,
  type SeedRange,
  shrink,
  type ShrinkOptions,
  type Shrunk,
  testSeeds,
} from './seeds.js';
export { Simulation, type SimulationOptions } from './simulation.js';
export { silentStore, type SilentStoreOptions } from './silent-store.js';
