/**
 * The rule by which a barrier tells calls apart that have the same gid, branch and seq.
 *
 * Those three remain the key of a row, because processes of every release must find it. The first call leaves a stamp in the row
 * of its try or run, and each later call is compared with that stamp:
 *
 * ```text
 * another service, schema or definition ─────────────▶ other caller: it gets rows of its own
 * the same names, but the saga has another input ────▶ conflict; its undo has nothing to undo
 * no service, and another coordinator began it ──────▶ conflict, or in doubt: see `Comparison`
 * a later attempt, whose input has changed ──────────▶ conflict, or in doubt: see `Comparison`
 * any other try or run with another input or route ──▶ conflict
 * otherwise ─────────────────────────────────────────▶ same call
 * ```
 *
 * Only facts that both sides have are compared, so rows and calls without them mean what they always did. The exception is a
 * row that is known to be contested: there a call must show that the row is its own.
 */
import { type BarrierOp, isUndo, undoOf } from './barrier.js';

/** The place in which a saga's id is unique. It is stored when the saga begins, so renaming a service changes no call. */
export interface CallerScope {
  readonly service?: string;
  readonly schema?: string;
  /** Without a service: a digest that stands for the coordinator that began the saga. */
  readonly begunBy?: string;
}

/** The saga that makes a call. The coordinator fills it in: pass it on unchanged. */
export interface Caller extends CallerScope {
  /** The id of the saga. A call with another `gid` does not count as this saga's. */
  readonly id: string;
  /** The name of its definition. */
  readonly saga: string;
  /** A digest of the saga's input. */
  readonly digest?: string;
  /** The number of other participants that this attempt has called before with the same gid, branch and seq. */
  readonly position?: number;
  /** A digest of the path or channel that was called. */
  readonly route?: string;
  /** A digest of the input with which this attempt has first used the gid, branch and seq at this participant. */
  readonly firstInput?: string;
  /** Set in a cancel whose try ended in a conflict. */
  readonly hadConflict?: boolean;
}

/** The facts that a row keeps of its first call. */
export interface Stamp {
  readonly caller?: Omit<Caller, 'id'>;
  /** A digest of the call's input. */
  readonly input?: string;
  /** Set once a different call has come to this row. */
  readonly contested?: true;
}

/** A call, compared with the first one of its key. */
export type Match = 'same call' | 'other caller' | 'nothing to undo' | { readonly conflict: string };

/** A conflict that a lenient comparison takes for the same call. */
interface Doubt {
  readonly doubt: string;
}

/**
 * Calls are compared strictly if the participant has a contract, or if either call names its service. Programs of earlier releases
 * have neither, and rely on two repetitions that look like conflicts: an attempt with a new timestamp in its input, and a saga that
 * is begun again after a restore.
 */
export type Comparison = 'strict' | 'lenient';

/** The cure for several calls in one step. */
export const NUMBER_THE_CALLS = 'give each call of a step its own seq, and the same input at every attempt';
const NAME_THE_SERVICES = 'give each service its own name in the option service, and each saga its own id';

/** Compares a call with the stamp of the row that it has found. */
export function matchCall(
  op: BarrierOp,
  call: Stamp,
  first: Stamp,
  comparison: Comparison = 'lenient',
): Match | Doubt {
  const match = compare(op, call, first, 'strict');
  const isStrict = comparison === 'strict' || (call.caller?.service ?? first.caller?.service) !== undefined;
  if (isStrict || typeof match === 'string') return match;
  const lenient = compare(op, call, first, 'lenient');
  return lenient === 'same call' ? { doubt: match.conflict } : lenient;
}

function compare(op: BarrierOp, call: Stamp, first: Stamp, comparison: Comparison): Match {
  const differs = (fact: keyof Omit<Caller, 'id'>): boolean =>
    areDifferent(call.caller?.[fact], first.caller?.[fact]);
  if (differs('service') || differs('schema') || differs('saga')) return 'other caller';
  if (differs('digest'))
    return isUndo(op)
      ? 'nothing to undo'
      : { conflict: `a saga with the same name and id, but another input, came first; ${NAME_THE_SERVICES}` };
  if (comparison === 'strict' && areBegunApart(call, first))
    return { conflict: `an equal saga that another coordinator began came first; ${NAME_THE_SERVICES}` };
  if (first.contested === true && first.caller !== undefined && call.caller === undefined)
    return {
      conflict:
        'several calls have this key, and this one names no caller; upgrade its coordinator, and pass on the field caller',
    };

  // A confirm or an undo may carry another input than its try, such as the try's result.
  const isInDoubt =
    call.caller?.hadConflict === true || (first.contested === true && first.caller === undefined);
  if (undoOf(op) === undefined && !isInDoubt) return 'same call';
  if (comparison === 'lenient' && !isInDoubt && isLaterAttempt(call, first)) return 'same call';
  if (areDifferent(call.input, first.input))
    return { conflict: `a call with another input came first; ${NUMBER_THE_CALLS}` };
  // Either alone can change between attempts: the route by a deployment, the position by a race.
  if (differs('position') && differs('route'))
    return { conflict: `a call to another participant on this database came first; ${NUMBER_THE_CALLS}` };
  return 'same call';
}

/** Whether these are two sagas, of which at least one names no service. */
function areBegunApart({ caller: one }: Stamp, { caller: other }: Stamp): boolean {
  return areDifferent(one?.service ?? one?.begunBy, other?.service ?? other?.begunBy);
}

/** Whether both calls hold the same place in attempts of one saga: each was the first with its key to the same participant. */
function isLaterAttempt(call: Stamp, first: Stamp): boolean {
  return (
    first.contested !== true &&
    !areBegunApart(call, first) &&
    [call, first].every(({ caller, input }) => input !== undefined && caller?.firstInput === input) &&
    call.caller?.position === first.caller?.position &&
    call.caller?.route === first.caller?.route
  );
}

function areDifferent(one: unknown, other: unknown): boolean {
  return one !== undefined && other !== undefined && one !== other;
}
