/**
 * A schema of any library that implements Standard Schema (https://standardschema.dev), such as Zod, Valibot or ArkType.
 * Only the part of the interface that is used.
 */
export interface Schema<Input = unknown, Output = Input> {
  readonly '~standard': {
    readonly validate: (value: unknown) => SchemaResult<Output> | Promise<SchemaResult<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

/** The outcome of a validation: the value as the schema made it, or what is wrong with it. */
export type SchemaResult<Output> =
  { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly SchemaIssue[] };

/** One thing that is wrong with a value. */
export interface SchemaIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** The type that a schema takes. */
export type InputOf<S> = S extends Schema<infer Input, unknown> ? Input : never;
/** The type that a schema returns. */
export type OutputOf<S> = S extends Schema<unknown, infer Output> ? Output : never;
