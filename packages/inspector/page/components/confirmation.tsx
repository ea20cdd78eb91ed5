import type { JSX } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import type { Question } from '../actions.js';

/** Asks before an action. The focus begins on "Cancel", so a second Enter destroys nothing. */
export function Confirmation({ title, extent, warning, answer }: Question): JSX.Element {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => dialog.current?.showModal(), []);
  return (
    <dialog
      ref={dialog}
      aria-labelledby="question"
      onClose={({ currentTarget }) => answer(currentTarget.returnValue === 'yes')}
    >
      <h2 id="question">{title}?</h2>
      <p>
        This touches <strong>{extent}</strong>. {warning}
      </p>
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
