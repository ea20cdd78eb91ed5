export {
  createIdempotency,
  type Idempotency,
  type IdempotencyOptions,
  type RunOptions,
} from './idempotency/idempotency.js';
export { idempotencySchema, pruneIdempotencyKeys } from './idempotency/key-store.js';
export type {
  EarlierRequest,
  IdempotencyKeys,
  IdempotencyStore,
  NewIdempotencyKey,
} from './idempotency/store.js';
export type { TransactionRunner, TransactionSource } from './transactions.js';
export type { Dial, Resolve } from './webhooks/connection.js';
export { type ReceivedWebhook, receiveWebhooks, type ReceiveWebhooksOptions } from './webhooks/receiver.js';
export { sendWebhooks, type SendWebhooksOptions, type WebhookEndpoint } from './webhooks/sender.js';
export { createWebhookSecret, type WebhookSecret } from './webhooks/signature.js';
export {
  githubVerifier,
  stripeVerifier,
  svixVerifier,
  type VerifiedWebhook,
  type VerifierOptions,
  type WebhookVerifier,
} from './webhooks/verifiers.js';
