import type { JSX } from 'preact';
import type { Acting } from '../actions.js';
import { Confirmation } from './confirmation.js';

const MAX_FAILURES = 5;

/** The question before an action, and its result after it. */
export function ActionFeedback({ acting: { question, result } }: { readonly acting: Acting }): JSX.Element {
  const failures = result?.failures ?? [];
  return (
    <>
      <div
        role="status"
        class={result === undefined ? 'silent' : `callout ${failures.length > 0 ? 'bad' : 'good'}`}
      >
        <strong id="result">{result?.text}</strong>
        {failures.slice(0, MAX_FAILURES).map(({ id, error }) => (
          <p>
            {id}: {error}
          </p>
        ))}
      </div>
      {question && <Confirmation {...question} />}
    </>
  );
}
