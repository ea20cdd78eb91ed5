import { describeError, isError, unsuppressed } from './thrown-values.js';

const MAX = { causes: 3, frames: 10, characters: 200 };

/**
 * The stack trace of a thrown value and of its causes, within bounds and fit to be stored. It begins with the first frame,
 * because the message is kept elsewhere. Undefined for a value without one. Never throws.
 */
export function stackTraceOf(thrown: unknown): string | undefined {
  const lines: string[] = [];
  try {
    let error = unsuppressed(thrown);
    for (let depth = 0; depth < MAX.causes && isError(error); depth++) {
      const frames = (error.stack ?? '').split('\n').filter((line) => /^\s+at /.test(line));
      if (depth > 0) lines.push(`caused by ${describeError(error, MAX.characters)}`);
      for (const frame of frames.slice(0, MAX.frames))
        lines.push(`  ${describeError(frame.trim(), MAX.characters)}`);
      error = unsuppressed(error.cause);
    }
  } catch {
    // A getter or a proxy has thrown. The lines so far are all there is.
  }
  return lines.length === 0 ? undefined : lines.join('\n');
}
