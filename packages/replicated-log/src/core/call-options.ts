/** The names of `CallOptions`. */
export const CALL_OPTIONS = { timeoutMs: true, signal: true } as const;
