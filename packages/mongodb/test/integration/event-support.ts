/** The numbers from zero. */
export const numbers = (count: number): number[] => Array.from({ length: count }, (_, n) => n);

/** For `expect.poll` on a loaded machine. */
export const PATIENT = { timeout: 50_000, interval: 25 };
