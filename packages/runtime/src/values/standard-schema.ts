import type { StandardSchemaV1 } from '@standard-schema/spec';

export type { StandardSchemaV1 };

/** The part of Standard Schema (https://standardschema.dev) that validates. Zod, Valibot and ArkType have it. */
export interface Validator<Output = unknown> {
  readonly '~standard': Pick<StandardSchemaV1.Props<unknown, Output>, 'validate'>;
}

/** The value as the schema made it, or its issues in one line. */
export type Validated<Output> =
  | { readonly value: Output; readonly problem?: undefined }
  | { readonly problem: string; readonly issues: readonly StandardSchemaV1.Issue[] };

/** Checks `value` against `schema`. `name` begins the path of each issue. */
export async function validate<Output>(
  schema: Validator<Output>,
  value: unknown,
  name?: string,
): Promise<Validated<Output>> {
  const result = await schema['~standard'].validate(value);
  return result.issues === undefined
    ? { value: result.value }
    : { problem: describeIssues(result.issues, name), issues: result.issues };
}

/** Describes issues in one line, each with its path, such as `limits.perMinute: expected a number`. */
export function describeIssues(issues: readonly StandardSchemaV1.Issue[], name?: string): string {
  return issues
    .map(({ message, path = [] }) => {
      const keys = Array.from(path, (part) => String(typeof part === 'object' ? part.key : part));
      const at = (name === undefined ? keys : [name, ...keys]).join('.');
      return at === '' ? message : `${at}: ${message}`;
    })
    .join('; ');
}
