/** The contract that a participant and its callers share, and the client that it makes. */
import { functionOption, identifierOption, InvalidOptionError, optionNames } from '@quorate/runtime';
import type { StandardSchemaV1 } from '@quorate/runtime/internal';
import { codec } from '../values.js';
import type { CallList } from '../core/call.js';
import { LIST_OF_EACH, NUMBERED_BY_EACH } from './attempt-calls.js';
import type { IdentifiedCall } from './barrier-call.js';
import { compensateEach, runEach, type SendOne } from './call-lists.js';
import { type HttpBranchOptions, httpClient } from './http.js';
import type { Participant } from './participant.js';
import { type ParticipantSecret, signerOf } from './signature.js';

/** The context of a step or of a branch, as a client needs it. */
export interface CallContext<SagaInput = unknown, Outputs = unknown> extends IdentifiedCall {
  readonly input: SagaInput;
  readonly outputs: Outputs;
  readonly signal?: AbortSignal;
  readonly progress?: () => void;
}

/** The input of a call, or a function that picks it from the saga's input and results. The first input counts. */
export type CallInput<Input, SagaInput, Outputs> =
  Input | ((context: CallContext<SagaInput, Outputs>) => Input);

/** The operations `Op` of a step or of a branch. */
export type CallOperations<Op extends string, SagaInput, Outputs, Output> = Readonly<
  Record<Op, (context: CallContext<SagaInput, Outputs>) => Promise<Output>>
>;

/** Makes the steps that call a participant. A call carries only the input that you give here. */
export interface ParticipantClient<Input, Output> {
  /** A step with one call, and its compensation. */
  step<SagaInput, Outputs>(
    input: CallInput<Input, SagaInput, Outputs>,
  ): CallOperations<'run' | 'compensate', SagaInput, Outputs, Output>;
  /** A step with one call for each input, one after another. If one is refused, the others are compensated. */
  each<SagaInput, Outputs>(
    inputs: CallInput<readonly Input[], SagaInput, Outputs>,
  ): CallOperations<'run' | 'compensate', SagaInput, Outputs, Output[]>;
  /** A branch of a TCC. */
  branch<SagaInput>(
    input: CallInput<Input, SagaInput, unknown>,
  ): CallOperations<'try' | 'confirm' | 'cancel', SagaInput, unknown, Output>;
}

/** Options of {@link ParticipantContract.at}. */
export interface ParticipantClientOptions extends HttpBranchOptions {
  /** Each call is signed with all of these secrets. */
  readonly secret: ParticipantSecret;
}

/** The schemas of a participant. The caller sends `Sent`, which arrives as `Input`; the work returns `Result`, which arrives as `Output`. */
export interface ParticipantSchemas<Sent, Input, Result, Output> {
  /** A step's first call before the pivot is refused if its input does not fit. Any other call waits for a deployment. */
  readonly input: StandardSchemaV1<Sent, Input>;
  /**
   * Work whose result does not fit is rolled back.
   * @defaultValue no result is kept or sent
   */
  readonly output?: StandardSchemaV1<Result, Output>;
}

/** Made by {@link defineParticipant}. Keep it in a module that both services import. */
export interface ParticipantContract<Sent, Input, Result, Output> extends ParticipantSchemas<
  Sent,
  Input,
  Result,
  Output
> {
  readonly name: string;
  /** The client of the service that serves this contract at `url`. */
  at(url: string, options: ParticipantClientOptions): ParticipantClient<Sent, Output>;
  /** A client that calls in another way: through `transportParticipant`, or through `perform` of a participant in this process. */
  via(perform: Participant<Sent, Output>): ParticipantClient<Sent, Output>;
}

/**
 * Describes a participant with Standard Schemas, such as those of Zod, Valibot or ArkType. Both ends get their types from it.
 * @throws InvalidOptionError naming the option that cannot be honoured
 */
export function defineParticipant<Sent, Input, Result = unknown, Output = undefined>(
  name: string,
  schemas: ParticipantSchemas<Sent, Input, Result, Output>,
): ParticipantContract<Sent, Input, Result, Output> {
  identifierOption('name', name);
  optionNames('schemas', schemas, { input: true, output: true });
  schemaOption('input', schemas.input);
  if (schemas.output !== undefined) schemaOption('output', schemas.output);
  return {
    ...schemas,
    name,
    at(url, options) {
      const { secret, headers } = optionNames('options', options, { secret: true, headers: true });
      return clientOf(httpClient(url, headers, { name, signer: signerOf(name, secret) }));
    },
    via: (perform) => clientOf(functionOption('participant', perform)),
  };
}

function schemaOption(name: string, schema: unknown): void {
  if (typeof (schema as Partial<StandardSchemaV1> | undefined)?.['~standard']?.validate !== 'function')
    throw new InvalidOptionError(name, schema, 'a Standard Schema, such as z.object({ … })');
}

function clientOf<Input, Output>(perform: Participant<Input, Output>): ParticipantClient<Input, Output> {
  const send = (context: CallContext, input: Input, index?: number, list?: CallList): Promise<Output> => {
    const seq = index === undefined ? context.seq : (context.seq ?? 0) + index;
    const { gid, branch, op, caller, signal } = context;
    return perform({
      gid,
      branch,
      op,
      caller,
      input,
      outputs: {},
      ...(seq !== undefined && { seq }),
      ...(index !== undefined && context.seq !== 0 && { [NUMBERED_BY_EACH]: true }),
      ...(list && { [LIST_OF_EACH]: list }),
      ...(signal && { signal }),
    });
  };
  const one = <SagaInput, Outputs>(input: CallInput<Input, SagaInput, Outputs>) => {
    const pick = pickerOf(input);
    return (context: CallContext<SagaInput, Outputs>): Promise<Output> => send(context, pick(context));
  };
  return {
    step(input) {
      const call = one(input);
      return { run: call, compensate: call };
    },
    branch(input) {
      const call = one(input);
      return { try: call, confirm: call, cancel: call };
    },
    each<SagaInput, Outputs>(inputs: CallInput<readonly Input[], SagaInput, Outputs>) {
      const pick = pickerOf(inputs);
      const callAll = async (context: CallContext<SagaInput, Outputs>): Promise<Output[]> => {
        const sendOne: SendOne<Input, Output> = async (input, index, list) => {
          context.signal?.throwIfAborted();
          const output = await send(context, input, index, list);
          context.progress?.();
          return output;
        };
        return (context.op === 'run' ? runEach : compensateEach)([...pick(context)], sendOne);
      };
      return { run: callAll, compensate: callAll };
    },
  };
}

/** A value is copied now, so that the compensation carries what the run did, whatever the saga changes in between. */
function pickerOf<Input, SagaInput, Outputs>(
  input: CallInput<Input, SagaInput, Outputs>,
): (context: CallContext<SagaInput, Outputs>) => Input {
  if (typeof input === 'function') return input as (context: CallContext<SagaInput, Outputs>) => Input;
  const text = codec.stringify('input', input);
  return () => codec.parse(text) as Input;
}
