import type { ComponentChildren, JSX } from 'preact';
import type { Tone } from '../../src/panel.js';

/** A state, in its colour. */
export function Badge({
  tone,
  children,
}: {
  readonly tone: Tone;
  readonly children: ComponentChildren;
}): JSX.Element {
  return <span class={`badge ${tone}`}>{children}</span>;
}
