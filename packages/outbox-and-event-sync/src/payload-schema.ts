import { validate } from '@quorate/runtime/internal';
import { InvalidMessageError } from './errors.js';

/** A schema of Zod, Valibot, ArkType or any other library that follows Standard Schema (https://standardschema.dev). */
export interface PayloadSchema<Output = unknown> {
  readonly '~standard': {
    readonly version: 1;
    readonly vendor: string;
    readonly validate: (value: unknown) => SchemaResult<Output> | Promise<SchemaResult<Output>>;
  };
}

type SchemaResult<Output> =
  { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly SchemaIssue[] };

interface SchemaIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/**
 * Checks a payload before it is published. It stays as it is: a schema that also converts does so at the consumer, which gets
 * what was published.
 */
export async function checkPayload(
  schemas: Readonly<Record<string, PayloadSchema>>,
  { topic, payload }: { readonly topic: string; readonly payload: unknown },
  at: string,
): Promise<void> {
  const schema = Object.hasOwn(schemas, topic) ? schemas[topic] : undefined;
  if (schema === undefined)
    throw new InvalidMessageError(
      'UNKNOWN_TOPIC',
      `${at}.topic is ${JSON.stringify(topic)}, which has no schema; there are: ${Object.keys(schemas).join(', ')}`,
    );
  const { problem } = await validate(schema, payload);
  if (problem !== undefined)
    throw new InvalidMessageError(
      'SCHEMA_VIOLATION',
      `${at}.payload does not fit the schema of ${JSON.stringify(topic)}: ${problem}`,
    );
}
