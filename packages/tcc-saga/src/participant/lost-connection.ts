/**
 * The error of a request that did not reach its participant. Programs recognise it in two ways, and both work: as a `QuorateError`
 * with a code, and as the `TypeError` of `fetch`, with the code of the socket in `cause.code`.
 */
import { errorCode, QuorateError } from '@quorate/runtime';
import { isObject } from '../values.js';
import { UnreachableError } from './error-kinds.js';

/** `instanceof QuorateError` looks for this brand along the prototypes. */
class BrandedTypeError extends TypeError {
  static readonly brand: string = QuorateError.brand;
}

/** See the top of this file. */
export class LostConnectionError extends BrandedTypeError {
  static override readonly brand: string = UnreachableError.brand;

  override readonly name: string = 'UnreachableError';
  readonly code: string;

  /** `cause` is the error of `fetch`. It gets the code of its own cause, unless it has one. */
  constructor(code: string, message: string, { cause }: { readonly cause: unknown }) {
    super(`${code}: ${message}`, { cause });
    this.code = code;
    if (isObject(cause) && !('code' in cause)) Reflect.set(cause, 'code', errorCode(cause['cause']));
  }
}
