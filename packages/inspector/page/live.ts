import { useEffect, useState } from 'preact/hooks';
import { now } from './format.js';

/** A view that the service keeps up to date. */
export interface Live<T> {
  /** The last that was read; it stays while there is an error or no connection. */
  readonly view: T | undefined;
  /** Why the last read failed. */
  readonly error: string | undefined;
  readonly readAtMs: number | undefined;
  readonly connection: 'open' | 'lost' | 'refused';
  /** Reads anew, at once. */
  readonly refresh: () => void;
}

type State<T> = Omit<Live<T>, 'refresh'> & { readonly search: string };

const UNREAD = { view: undefined, error: undefined, readAtMs: undefined, connection: 'open' } as const;

/** Follows the stream of a query. The component is drawn anew with each read, which keeps its ages true. */
export function useLive<T extends object>(query: Readonly<Record<string, string>>): Live<T> {
  const search = String(new URLSearchParams(query));
  const [state, setState] = useState<State<T>>({ ...UNREAD, search });
  const [round, setRound] = useState(0);
  useEffect(() => {
    let source: EventSource | undefined;
    const change = (changes: Partial<State<T>>): void =>
      setState((last) => ({ ...(last.search === search ? last : UNREAD), ...changes, search }));
    const connect = (): void => {
      source?.close();
      // A browser allows few connections to a host: a hidden page gives its one back.
      if (document.hidden) return;
      source = new EventSource(`?${search}`);
      source.onmessage = ({ data }: MessageEvent<string>) => {
        change({ connection: 'open', readAtMs: now() });
        if (data === '') return;
        const message = JSON.parse(data) as T & { readonly error?: string };
        change(message.error === undefined ? { view: message, error: undefined } : { error: message.error });
      };
      source.onerror = () =>
        change({ connection: source?.readyState === EventSource.CLOSED ? 'refused' : 'lost' });
    };
    connect();
    document.addEventListener('visibilitychange', connect);
    return () => {
      source?.close();
      document.removeEventListener('visibilitychange', connect);
    };
  }, [search, round]);
  return { ...(state.search === search ? state : UNREAD), refresh: () => setRound((last) => last + 1) };
}
