import type { JSX } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import type { Question } from '../actions.js';

/** Asks before an action. The focus begins in the field, if there is one, or on "Cancel", so a second Enter destroys nothing. */
export function Confirmation({ title, extent, warning, input, answer }: Question): JSX.Element {
  const dialog = useRef<HTMLDialogElement>(null);
  const field = useRef<HTMLTextAreaElement>(null);
  useLayoutEffect(() => dialog.current?.showModal(), []);
  return (
    <dialog
      ref={dialog}
      aria-labelledby="question"
      onClose={({ currentTarget }) =>
        answer(currentTarget.returnValue === 'yes' ? (field.current?.value ?? '') : undefined)
      }
    >
      <h2 id="question">{title}?</h2>
      <p>
        This touches <strong>{extent}</strong>. {warning}
      </p>
      {input !== undefined && (
        <label>
          {input}
          <textarea ref={field} rows={5} spellcheck={false} />
        </label>
      )}
      <div>
        <button onClick={() => dialog.current?.close()}>Cancel</button>
        <button
          class={warning === undefined ? 'primary' : 'primary final'}
          onClick={() => dialog.current?.close('yes')}
        >
          {title}
        </button>
      </div>
    </dialog>
  );
}
