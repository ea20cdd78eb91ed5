import { redacted } from '@quorate/runtime/internal';

/** A payload that was read from JSON, as a row shows it. */
export function payloadText(payload: unknown): string {
  try {
    return JSON.stringify(redacted(payload), null, 2);
  } catch {
    return '(The payload is nested too deeply to be shown.)';
  }
}
