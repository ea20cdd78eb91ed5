/** The transfer step: a target in another process, over anything that answers bytes with bytes. */
import { functionOption, isIdentifier } from '@quorate/runtime';
import type { ChangeBatch, Conflict, SyncTarget } from './contract.js';
import { decodeFrame, encodeFrame } from './frame.js';

/** Sends a request and resolves with its answer: a POST, or `request` of `@quorate/transport`. */
export type Exchange = (request: Uint8Array) => Promise<Uint8Array>;

/** Without a batch it asks for the position. */
interface Request<Row> {
  readonly name: string;
  readonly batch?: ChangeBatch<Row>;
  readonly after?: string | undefined;
}

/**
 * A target that {@link serveTarget} serves elsewhere. Batches travel compressed and one at a time, so a slow target slows the
 * source. When a request or its answer is lost, run `synchronize` again: it asks the target where to go on. Give `exchange` a
 * time limit.
 *
 * Rejects with the errors of `exchange`, with `BATCH_TOO_LARGE` above 64 MiB before compression, and with `MALFORMED_FRAME`.
 */
export function remoteTarget<Row>(exchange: Exchange): SyncTarget<Row> {
  functionOption('exchange', exchange);
  const ask = async (request: Request<Row>): Promise<Uint8Array> => exchange(await encodeFrame(request));
  return {
    position: async (name) => decodeFrame(await ask({ name }), isOptionalText),
    receive: async (name, batch, after) => decodeFrame(await ask({ name, batch, after }), areConflicts<Row>),
  };
}

/**
 * Answers the requests of {@link remoteTarget}. Callers can change every record, so authenticate them first. Rejects with the
 * target's errors, and with `MALFORMED_FRAME`.
 */
export function serveTarget<Row>(target: SyncTarget<Row>): Exchange {
  return async (request) => {
    const { name, batch, after } = await decodeFrame(request, isRequest<Row>);
    return encodeFrame(
      await (batch === undefined ? target.position(name) : target.receive(name, batch, after)),
    );
  };
}

const fieldsOf = (value: unknown): Record<string, unknown> => Object(value) as Record<string, unknown>;

function isOptionalText(value: unknown): value is string | undefined {
  return value === undefined || typeof value === 'string';
}

function isRequest<Row>(value: unknown): value is Request<Row> {
  const { name, batch, after } = fieldsOf(value);
  const { changes, position, reset = false } = fieldsOf(batch);
  const isBatch =
    typeof position === 'string' &&
    typeof reset === 'boolean' &&
    Array.isArray(changes) &&
    changes.every(isChange);
  return (
    typeof name === 'string' &&
    isIdentifier(name) &&
    isOptionalText(after) &&
    (batch === undefined || isBatch)
  );
}

function isChange(value: unknown): boolean {
  const { key, version, row, base } = fieldsOf(value);
  const hasVersion = version === undefined || typeof version === 'bigint' || Number.isFinite(version);
  return typeof key === 'string' && hasVersion && row !== null && isOptionalText(base);
}

function areConflicts<Row>(value: unknown): value is Conflict<Row>[] {
  return (
    Array.isArray(value) &&
    value
      .map(fieldsOf)
      .every(({ incoming, stored = incoming, kept = incoming }) => [incoming, stored, kept].every(isChange))
  );
}
