export { barrier, type BarrierResult, type CancelBarrierResult, pruneBarrier } from './barrier.js';
export type { BarrierCall } from './barrier-call.js';
export type {
  BeginOptions,
  BeginResult,
  Coordinator,
  CoordinatorOptions,
  ListFilter,
  MessageOptions,
  WaitOptions,
} from './contract.js';
export { createCoordinator } from './coordinator.js';
export type { SagaOp, SagaOrder, SagaReason, SagaRerun, SagaStatus, StepRecord } from './core/saga.js';
export type { BranchRecord, CancelReason, TccOp, TccStatus } from './core/tcc.js';
export { checkDefinitions, type CheckedInstance, type DefinitionProblem } from './check.js';
export {
  type AnyDefinition,
  defineTcc,
  type InputOf,
  type Outcome,
  type OutcomeOf,
  type OutputsOf,
  type TccBranch,
  type TccContext,
  type TccDefinition,
  type TccOptions,
  type TccOutcome,
} from './definition.js';
export {
  BranchRefused,
  CoordinatorClosedError,
  DefinitionMismatchError,
  LeaseLostError,
  SagaConflictError,
  SagaNotFoundError,
  SuspendedError,
  TccSagaError,
} from './errors.js';
export {
  type AttemptFailedEvent,
  type CoordinatorErrorEvent,
  type LeaseLostEvent,
  type StepEvent,
  type StepPoint,
  type StuckEvent,
  tccSagaEvents,
} from './events.js';
export {
  type Choreography,
  choreography,
  type ChoreographyEvent,
  type ChoreographyMember,
  type ChoreographyStep,
  type EventPublisher,
} from './choreography.js';
export {
  fetchHandler,
  httpBranch,
  type HttpBranchOptions,
  httpParticipant,
  routeHandler,
  type RouteHandler,
} from './http.js';
export {
  branchOf,
  type BranchRequest,
  type Operation,
  type Participant,
  participant,
  type ParticipantOptions,
} from './participant.js';
export { type RequestTransport, transportHandler, transportParticipant } from './transport.js';
export { type TwoPhaseMessage, twoPhaseMessage, type TwoPhaseMessageOptions } from './two-phase-message.js';
export { answerBranch, type BranchResponse } from './wire.js';
export type { BarrierOp } from './core/barrier.js';
export type { Instance } from './instance.js';
export type { SagaMessage } from './mail.js';
export { memoryStore, type MemoryStore } from './memory-store.js';
export { type AnySaga, saga, type SagaDefinition, type SagaOptions, type SagaOutcome } from './saga.js';
export type {
  CompensationContext,
  StepContext,
  StepOptions,
  StepRetryOptions,
  WaitForOptions,
} from './step.js';
export type { StepKind } from './step-kinds.js';
export type { DiagramFormat } from './diagram.js';
export { describeInstance, drawInstance } from './timeline.js';
export { barrierSchema, tccSagaSchema } from './schemas.js';
export * from './deprecated.js';
