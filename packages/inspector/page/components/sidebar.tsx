import type { JSX } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import type { FrameView, PanelView } from '../../src/wire.js';
import { go, hrefOfLink, type Route } from '../route.js';

interface Props {
  readonly panels: readonly PanelView[];
  readonly frame: FrameView;
  readonly route: Route;
}

/** The links to the overview and the panels, and the field that follows a business key. `/` jumps to that field. */
export function Sidebar({ panels, frame, route }: Props): JSX.Element {
  const field = useRef<HTMLInputElement>(null);
  const followed = route.query['follow'];
  useEffect(() => {
    const onKey = (event: KeyboardEvent): void => {
      const isTyped = event.target instanceof Element && event.target.closest('input, dialog') !== null;
      if (event.key !== '/' || isTyped || field.current === null) return;
      event.preventDefault();
      field.current.focus();
    };
    addEventListener('keydown', onKey);
    return () => removeEventListener('keydown', onKey);
  }, []);
  useEffect(() => {
    if (field.current !== null) field.current.value = followed ?? '';
  }, [followed]);
  const submit = (event: Event): void => {
    event.preventDefault();
    go({ query: { follow: field.current?.value.trim() ?? '' } });
  };
  const link = (panel: string | undefined, filters?: PanelView['firstFilters']): JSX.Element => (
    <a
      href={hrefOfLink({ panel, filters })}
      aria-current={route.panel === panel && followed === undefined ? 'page' : undefined}
    >
      {panel ?? 'Overview'}
    </a>
  );
  return (
    <header class="sidebar">
      <p class="brand">
        <svg viewBox="0 0 24 24" aria-hidden="true">
          <circle cx="12" cy="6.5" r="4.5" />
          <circle cx="5.5" cy="17.5" r="4.5" />
          <circle cx="18.5" cy="17.5" r="3.75" class="absent" />
        </svg>
        {frame.service ?? 'Quorate'}
      </p>
      {panels.some(({ follows }) => follows) && (
        <form role="search" onSubmit={submit}>
          <input
            ref={field}
            aria-label="Follow a business key"
            placeholder="Follow an order or key"
            enterKeyHint="go"
          />
        </form>
      )}
      <nav aria-label="Panels">
        {link(undefined)}
        {panels
          .filter(({ name }) => name === route.panel || !frame.unused.includes(name))
          .map(({ name, firstFilters }) => link(name, firstFilters))}
      </nav>
    </header>
  );
}
