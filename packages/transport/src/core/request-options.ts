/** The names of `RequestOptions`. */
export const REQUEST_OPTIONS = { timeoutMs: true, signal: true } as const;
