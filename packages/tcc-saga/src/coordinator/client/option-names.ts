/** The names of the options that a coordinator takes. It refuses any other. */

export const COORDINATOR_OPTIONS = {
  db: true,
  definitions: true,
  runtime: true,
  owner: true,
  service: true,
  leaseMs: true,
  pollMs: true,
  sleepAfterMs: true,
  timeoutMs: true,
  concurrency: true,
  stuckAfter: true,
  hooksPerCommit: true,
  pagedSteps: true,
  headers: true,
  restoreContext: true,
  onError: true,
  logger: true,
} as const;

export const BEGIN_OPTIONS = {
  input: true,
  id: true,
  dedupeKey: true,
  delayMs: true,
  headers: true,
  labels: true,
  tx: true,
} as const;
