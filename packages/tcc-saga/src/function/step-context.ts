/** The argument of a step's `run` and `compensate` in a function saga. */
import type { SagaOp, StepRecord } from '../core/saga.js';
import type { ClaimedInstance } from '../stores/store.js';
import { inputOf, outputOf } from '../values.js';

/** Makes the context of one attempt. A compensation also finds the result under `outputs`, which is what a participant gets. */
export function stepContext(
  instance: ClaimedInstance,
  { op, name, attempt }: { readonly op: SagaOp; readonly name: string; readonly attempt: number },
  step: StepRecord | undefined,
  signal: AbortSignal,
): object {
  const output = op === 'run' ? undefined : outputOf(step);
  let copy: { readonly input: unknown } | undefined;
  return {
    gid: instance.id,
    branch: name,
    op,
    attempt,
    signal,
    // Most steps never read it, and a copy for each would cost steps times input.
    get input(): unknown {
      return (copy ??= { input: inputOf(instance) }).input;
    },
    outputs: output === undefined ? {} : { [name]: output },
    ...(op === 'compensate' && { output }),
  };
}
