/** The coordinator's own deadline comes first, and so gives the better error. */
const MARGIN_MS = 2000;

/** The milliseconds after which a server should end a silent session whose coordinator promised a word within `waitMs`. */
export function idleLimitMs(waitMs: number): number {
  return Math.ceil(waitMs) + MARGIN_MS;
}
