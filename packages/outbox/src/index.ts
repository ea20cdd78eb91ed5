export { type BatchInbox, createBatchInbox } from './inbox/batch-inbox.js';
export type { BatchHandler, BatchOptions } from './brokers/batches.js';
export { type Broker, type BrokerOptions, createBroker, publishByKey } from './brokers/broker.js';
export type {
  BrokerCapabilities,
  BrokerDriver,
  BrokerRecord,
  ConsumeRequest,
  CrashRecord,
  Delivery,
  DriverConsumer,
  GroupTopics,
  LeaseRecord,
  LeaseRecords,
  Mailbox,
  Mailboxes,
  WaitingRecord,
} from './brokers/contract.js';
export { BrokerError, noSubscriber, UnusableMessageError } from './brokers/errors.js';
export type { DeadLetter, DeadLetterFilter, GroupAdmin, RemoveGroupOptions } from './brokers/group-admin.js';
export { GroupMember, type MemberPort } from './brokers/group-member.js';
export type { PartitionShare } from './brokers/partition-share.js';
export { memoryBroker } from './brokers/memory.js';
export type { ConsumerHandler, ReceivedMessage, SubscribeOptions } from './brokers/subscribe-options.js';
export type { Subscription } from './brokers/subscription.js';
export { TopicLeases } from './brokers/topic-leases.js';
export { type CloudEvent, toCloudEvent } from './cloud-event.js';
export type { PublishOutcome } from './core/delivery.js';
export { discardDead, listDead, type ListDeadOptions, redrive } from './admin/dead-letters.js';
export {
  InvalidMessageError,
  InvalidOutcomeError,
  LeaseLostError,
  NoHandlerError,
  OutboxError,
  OutboxNotMigratedError,
  RelayClosedError,
  RelayStateError,
} from './errors.js';
export {
  outboxEvents,
  type RelayErrorEvent,
  type RelayFailedEvent,
  type RelayLeasesEvent,
  type RelaySettledEvent,
} from './events.js';
export { countMessages } from './admin/count-messages.js';
export { findMessages } from './admin/find-messages.js';
export {
  createInbox,
  createSessionInbox,
  type Inbox,
  type InboxOptions,
  type SessionInboxOptions,
} from './inbox/inbox.js';
export type { OnceResult } from './inbox/once-result.js';
export type { SessionInbox } from './inbox/session-inbox.js';
export type { InboxMessage, KeyGap } from './inbox/key-gaps.js';
export { type JobAdmin, jobAdmin, type JobStatus } from './jobs/job-admin.js';
export type { JobOptions, ScheduledJob, Tick } from './jobs/job-options.js';
export type { JobRun } from './jobs/job-state.js';
export { createScheduler, type Scheduler, type SchedulerOptions } from './jobs/scheduler.js';
export { NonRetryableError, RetryAfterError, type RetryAfterOptions, SkipTickError } from './retry-errors.js';
export { createLogRelay, type LogRelayOptions } from './log/relay.js';
export { createOutboxSlot, outboxSlotStatus, type OutboxSlotStatus } from './log/slot.js';
export type { Message, OutgoingMessage, Priority, TopicMessage, Topics } from './message.js';
export { inboxSchema, outboxSchema, outboxSchemaWith } from './schemas.js';
export {
  createOutbox,
  type Outbox,
  type OutboxOptions,
  type SessionOutboxOptions,
} from './publish/outbox.js';
export type { PayloadSchema } from './publish/payload-schema.js';
export { findPublished, replayPublished } from './admin/published-messages.js';
export type { AsJson, KeepingValues, Kept } from './json-values.js';
export { type TopicAdmin, topicAdmin } from './admin/paused-topics.js';
export { withPayloadSchema } from './relay/parsed-handler.js';
export type { PublishBatch } from './relay/publisher.js';
export type { Handlers, MessageHandler, TopicHandlers, TopicOptions } from './relay/topic-options.js';
export { createRelay } from './relay/relay.js';
export type { Relay, RelayStatus, TableRelay } from './relay/relay-contract.js';
export type { NotificationListener, RelayOptions, SessionRelayOptions } from './relay/relay-options.js';
export type {
  DeadMessage,
  FindMessagesOptions,
  FoundMessage,
  MessageCount,
  OutboxStatus,
  PublishedFilter,
  PublishedMessage,
} from './admin/admin-types.js';
export type { EventDatabase, Session, SessionOptions } from './event-database.js';
export * from './deprecated.js';
