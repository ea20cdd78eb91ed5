import type { Schema } from '../standard-schema.js';

/** The part of a Zod schema that checks a value in one asynchronous pass. */
interface ZodSchema extends Schema {
  readonly '~standard': Schema['~standard'] & { readonly vendor?: string };
  safeParseAsync?(value: unknown): Promise<{ readonly success: boolean; readonly data?: unknown }>;
}

/**
 * The schema with which a secret is checked. Zod's Standard Schema first tries a synchronous pass, and drops the promise of an
 * asynchronous step. If that rejects, Node prints its error, which may quote the secret. `safeParseAsync` makes no such pass.
 */
export function secretSchema(schema: ZodSchema): Schema {
  const parse = schema['~standard'].vendor === 'zod' ? schema.safeParseAsync?.bind(schema) : undefined;
  if (parse === undefined) return schema;
  return {
    '~standard': {
      async validate(value) {
        const { success, data } = await parse(value);
        return success ? { value: data } : { issues: [] };
      },
    },
  };
}
