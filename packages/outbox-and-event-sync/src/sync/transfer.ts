/** The transfer step: a target in another process, over anything that answers bytes with bytes. */
import { functionOption, isIdentifier } from '@quorate/runtime';
import type { ChangeBatch, Conflict, SyncTarget } from './contract.js';
import { exactText, remember } from './exact-values.js';
import { decodeFrame, encodeFrame } from './frame.js';

/** Sends a request and resolves with its answer: a POST, or `request` of `@quorate/transport`. */
export type Exchange = (request: Uint8Array) => Promise<Uint8Array>;

/** Without a batch it asks for the position. */
interface Request<Row> {
  readonly name: string;
  readonly batch?: ChangeBatch<Row>;
  readonly after?: string | undefined;
  /** Asks for the history instead. An earlier release answers with the position. */
  readonly history?: true;
  /** The server's text of parsed values: the index of the change, the column, the text. */
  readonly texts?: readonly (readonly [number, string, string])[];
}

/**
 * A target that {@link serveTarget} serves elsewhere. Batches travel compressed and one at a time, so a slow target slows the
 * source. When a request or its answer is lost, run `synchronize` again: it asks the target where to go on. The parts of a large
 * transaction are stored one by one.
 *
 * Rejects with the errors of `exchange`, with `BATCH_TOO_LARGE` above 64 MiB before compression, and with `MALFORMED_FRAME`.
 */
export function remoteTarget<Row>(exchange: Exchange): SyncTarget<Row> {
  functionOption('exchange', exchange);
  const ask = async (request: Request<Row>): Promise<Uint8Array> => exchange(await encodeFrame(request));
  return {
    position: async (name) => decodeFrame(await ask({ name }), isOptionalText),
    async history(name) {
      const { history } = fieldsOf(await decodeFrame(await ask({ name, history: true }), isAnything));
      return typeof history === 'string' ? history : undefined;
    },
    receive: async (name, batch, after) =>
      decodeFrame(await ask({ name, batch, after, texts: textsOf(batch) }), areConflicts<Row>),
  };
}

/**
 * Answers the requests of {@link remoteTarget}. Callers can change every record, so authenticate them first. Rejects with the
 * target's errors, and with `MALFORMED_FRAME`.
 */
export function serveTarget<Row>(target: SyncTarget<Row>): Exchange {
  return async (request) => {
    const { name, batch, after, history, texts = [] } = await decodeFrame(request, isRequest<Row>);
    if (history === true) return encodeFrame({ history: await target.history?.(name) });
    for (const [index, column, text] of texts) remember(fieldsOf(batch?.changes[index]?.row)[column], text);
    return encodeFrame(
      await (batch === undefined ? target.position(name) : target.receive(name, batch, after)),
    );
  };
}

const fieldsOf = (value: unknown): Record<string, unknown> => Object(value) as Record<string, unknown>;

function textsOf<Row>({ changes }: ChangeBatch<Row>): [number, string, string][] {
  return changes.flatMap(({ row }, index) =>
    Object.entries(typeof row === 'object' ? fieldsOf(row) : {}).flatMap(
      ([column, value]): [number, string, string][] => {
        const text = exactText(value);
        return text === undefined ? [] : [[index, column, text]];
      },
    ),
  );
}

function isAnything(value: unknown): value is unknown {
  return value !== null;
}

function isOptionalText(value: unknown): value is string | undefined {
  return value === undefined || typeof value === 'string';
}

function isRequest<Row>(value: unknown): value is Request<Row> {
  const { name, batch, after, texts = [] } = fieldsOf(value);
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
    Array.isArray(texts) &&
    texts.every((one) => Array.isArray(one) && typeof one[2] === 'string') &&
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
