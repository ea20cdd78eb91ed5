// The requests of the command line tools to `configHandler`.
import { InvalidOptionError, QuorateError, systemRuntime } from '@quorate/runtime';
import { addressOf } from '@quorate/runtime/internal/cli';
import { withDeadline } from '@quorate/runtime/internal';

/** The options of a command, as they were typed. */
export type Given = Readonly<Record<string, string>>;

/** Longer than the handler waits for its backend, so that its reason arrives. */
const LIMIT = { timeoutMs: 30_000, what: 'the request' };

/** A GET, or a POST of `body`. */
export function call<T>(given: Given, where: string, body?: object): Promise<T> {
  return withDeadline(
    systemRuntime,
    LIMIT,
    async (signal) => (await (await request(given, where, signal, body)).json()) as T,
  );
}

/** The lines of a stream. */
export async function* lines<T>(given: Given, where: string): AsyncGenerator<T, void, undefined> {
  const { body } = await withDeadline(systemRuntime, LIMIT, (signal) => request(given, where, signal));
  let rest = '';
  for await (const text of body?.pipeThrough(new TextDecoderStream()) ?? []) {
    const parts = (rest + text).split('\n');
    rest = parts.pop() ?? '';
    for (const part of parts) yield JSON.parse(part) as T;
  }
}

async function request(given: Given, where: string, signal: AbortSignal, body?: object): Promise<Response> {
  const url = addressOf(given['url'] ?? process.env['QUORATE_CONFIG_URL'] ?? '');
  const token = addressOf(given['token'] ?? process.env['QUORATE_CONFIG_TOKEN'] ?? '');
  if (!/^https?:/i.test(url) || !URL.canParse(url))
    throw new InvalidOptionError(
      '--url',
      url,
      'a URL with http:// or https://, or else QUORATE_CONFIG_URL set',
    );
  // `fetch` refuses these too, with errors that quote them.
  const { username, password } = new URL(url);
  if (username + password !== '')
    throw new InvalidOptionError('--url', url, 'free of user and password; give a token with --token');
  if (/[\0\n\r\u0100-\uFFFF]/.test(token))
    throw new InvalidOptionError('--token', '…', 'one line, as grantAccess made it');
  const response = await fetch(`${url.replace(/\/$/, '')}/${where}`, {
    headers: { authorization: `Bearer ${token}` },
    signal,
    ...(body !== undefined && { method: 'POST', body: JSON.stringify(body) }),
  });
  if (response.ok) return response;
  // A proxy in between may answer with a page.
  const refusal = (await response.json().catch(() => ({}))) as Partial<QuorateError>;
  const { code = 'FAILED', message = `${String(response.status)} ${response.statusText}` } = refusal;
  throw new QuorateError(code, message.replace(`${code}: `, ''));
}
