import type { JSX } from 'preact';
import type { AttemptView } from '../../src/wire.js';
import { Age } from './age.js';

/** Failed attempts, the newest first. The stack trace of the newest is unfolded. */
export function Attempts({ attempts }: { readonly attempts: readonly AttemptView[] }): JSX.Element {
  return (
    <ol class="attempts">
      {attempts.toReversed().map(({ label, at, error, stack }, index) => (
        <li key={`${label} ${at}`}>
          <strong>{label}</strong>
          {at !== '' && <Age iso={at} />}
          <code>{error}</code>
          {stack !== '' && (
            <details open={index === 0}>
              <summary>Stack trace</summary>
              <pre>{stack}</pre>
            </details>
          )}
        </li>
      ))}
    </ol>
  );
}
