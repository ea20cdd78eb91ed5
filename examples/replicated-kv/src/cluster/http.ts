import { deadline, systemRuntime } from '@quorate/runtime';

const TIMEOUT_MS = 7_000;

/** The status that a node reports. */
export interface NodeStatus {
  readonly id: string;
  readonly pid: number;
  readonly role: string;
  readonly term: number;
  readonly leader?: string;
  readonly commit: number;
  readonly applied: number;
  readonly first: number;
  readonly last: number;
  readonly membership: { readonly voters: readonly string[]; readonly learners: readonly string[] };
}

/** A call that did not succeed. */
export class CallError extends Error {
  readonly code: string;
  /** Whether the call certainly had no effect. */
  readonly definite: boolean;

  constructor(message: string, code: string, definite: boolean) {
    super(message);
    this.code = code;
    this.definite = definite;
  }
}

/** An answer of the API: its status and its body. */
export interface Answer<T> {
  readonly status: number;
  readonly body: T;
}

/**
 * Calls a node. Returns answers below 400 and those about the state of a key (404, 412); throws a {@link CallError} for
 * all others. If the answer was lost, the outcome is unknown; if the connection was refused, the call had no effect.
 */
export async function call<T>(
  url: string,
  {
    method = 'GET',
    body,
    timeoutMs = TIMEOUT_MS,
  }: { method?: string; body?: unknown; timeoutMs?: number } = {},
): Promise<Answer<T>> {
  using limit = deadline(systemRuntime, timeoutMs, { what: url });
  let response: Response;
  let content: unknown;
  try {
    response = await fetch(url, {
      method,
      signal: limit.signal,
      ...(body !== undefined && {
        body: JSON.stringify(body),
        headers: { 'content-type': 'application/json' },
      }),
    });
    content = await response.json();
  } catch (error) {
    const code = codeOf(error);
    throw new CallError(`${url} did not answer`, code, code === 'ECONNREFUSED');
  }
  if (response.ok || response.status === 404 || response.status === 412) {
    return { status: response.status, body: content as T };
  }
  const { code = 'ERROR', message = '', definite = false } = content as Partial<CallError>;
  throw new CallError(message, code, definite);
}

/** The status of a node; undefined if it does not answer in time. */
export async function statusOf(url: string, timeoutMs = TIMEOUT_MS): Promise<NodeStatus | undefined> {
  try {
    return (await call<NodeStatus>(`${url}/status`, { timeoutMs })).body;
  } catch {
    return undefined;
  }
}

/** The node that leads according to the nodes, in the latest term that any of them knows. */
export async function leaderOf(urls: ReadonlyMap<string, string>): Promise<string | undefined> {
  const all = await Promise.all([...urls.values()].map((url) => statusOf(url)));
  const leaders = all.filter((one) => one !== undefined && one.leader === one.id);
  return leaders.sort((one, other) => (other?.term ?? 0) - (one?.term ?? 0))[0]?.id;
}

function codeOf(error: unknown): string {
  for (let one = error; one instanceof Error; one = one.cause) {
    if ('code' in one && typeof one.code === 'string') return one.code;
  }
  return 'NETWORK';
}
