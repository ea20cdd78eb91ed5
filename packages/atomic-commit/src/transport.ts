/**
 * Participants in other services. The service that owns a database serves it; the coordinator calls the operations that the
 * service offers, inside of the branch, and never sees its tables.
 */

import {
  AtomicCommitError,
  type Branch,
  type BranchEnd,
  type BranchOptions,
  type Outcome,
  type Participant,
} from '@quorate/atomic-commit';
import {
  type Deadline,
  deadline,
  describeError,
  describeValue,
  errorCode,
  functionOption,
  identifierOption,
  numberOption,
  optionNames,
} from '@quorate/runtime';
import type { NodeId, Transport } from '@quorate/transport';

/** An operation that a service offers inside of a transaction. Input and output travel as JSON. */
export type Operation<Tx, Input = never, Output = unknown> = (tx: Tx, input: Input) => Promise<Output>;

/** The operations of a service, by name. */
export type Operations<Tx> = Readonly<Record<string, Operation<Tx>>>;

/** The transaction at another service: calls its operations. */
export interface RemoteTransaction<Offered extends Operations<never>> {
  /** Runs an operation there. An error ends the whole transaction, unless the work catches it and goes on without. */
  call<Name extends keyof Offered & string>(
    operation: Name,
    input: Parameters<Offered[Name]>[1],
  ): Promise<Awaited<ReturnType<Offered[Name]>>>;
}

/** Options of {@link serveParticipant}. */
export interface ServeOptions<Tx> {
  readonly participant: Participant<Tx>;
  readonly operations: Operations<Tx>;
  /**
   * How long a branch may hear nothing from its coordinator until it is rolled back, in milliseconds. One that has voted
   * waits for the decision instead.
   * @defaultValue 30_000
   */
  readonly idleMs?: number;
}

type Request =
  | { readonly do: 'begin'; readonly id: string; readonly isolation?: BranchOptions['isolation'] }
  | { readonly do: 'call'; readonly id: string; readonly operation: string; readonly input: unknown }
  | { readonly do: 'changes' | 'prepare' | 'commit-alone' | 'leave'; readonly id: string }
  | { readonly do: 'finish'; readonly id: string; readonly outcome: Outcome }
  | { readonly do: 'in-doubt'; readonly prefix: string }
  | { readonly do: 'outcome-of'; readonly receipt: string };

type Answer =
  { readonly value?: unknown } | { readonly error: { readonly code: string; readonly message: string } };

interface OpenBranch<Tx> {
  readonly branch: Branch<Tx>;
  /** Rolls back when the coordinator is silent for too long. */
  idle: Deadline;
  /** Its one vote, for however many requests. */
  vote?: Promise<string | undefined>;
}

/** Offers a participant to coordinators on other nodes, until the returned function is called. */
export function serveParticipant<Tx>(transport: Transport, options: ServeOptions<Tx>): () => void {
  optionNames('options', options, { participant: true, operations: true, idleMs: true });
  const { participant, operations } = options;
  for (const [name, operation] of Object.entries(operations)) functionOption(`operations.${name}`, operation);
  const idleMs = numberOption('idleMs', options.idleMs ?? 30_000, { min: 1 });
  const open = new Map<string, OpenBranch<Tx>>();

  const watch = (id: string): Deadline => {
    const limit = deadline(transport.runtime, idleMs, { what: `a word from the coordinator of ${id}` });
    limit.signal.addEventListener('abort', () => {
      const silent = open.get(id);
      open.delete(id);
      void silent?.branch.finish('abort').catch(() => undefined);
    });
    return limit;
  };
  const find = (id: string): OpenBranch<Tx> => {
    const found = open.get(id);
    if (found === undefined) throw new AtomicCommitError('BRANCH_GONE', `${id} has no branch here any more`);
    return found;
  };
  /** A branch that still works. A late request must not start the timer of one that has voted. */
  const working = (id: string): Branch<Tx> => {
    const found = find(id);
    if (found.vote !== undefined)
      throw new AtomicCommitError('BRANCH_VOTED', `${id} has voted, and waits for the decision`);
    found.idle[Symbol.dispose]();
    found.idle = watch(id);
    return found.branch;
  };
  const close = (id: string): Branch<Tx> => {
    const { branch, idle } = find(id);
    idle[Symbol.dispose]();
    open.delete(id);
    return branch;
  };

  const answer = async (request: Request): Promise<unknown> => {
    switch (request.do) {
      case 'begin': {
        const { id, isolation } = request;
        if (open.has(id)) throw new AtomicCommitError('BRANCH_EXISTS', `${id} has a branch here already`);
        const idle = watch(id);
        const branch = await participant
          .begin(id, { isolation, signal: idle.signal })
          .catch((error: unknown) => {
            idle[Symbol.dispose]();
            throw error;
          });
        open.set(id, { branch, idle });
        return undefined;
      }
      case 'call': {
        const { tx } = working(request.id);
        const operation = Object.hasOwn(operations, request.operation)
          ? operations[request.operation]
          : undefined;
        if (operation === undefined) {
          throw new AtomicCommitError(
            'UNKNOWN_OPERATION',
            `${participant.name} offers ${Object.keys(operations).join(', ')}, not ${describeValue(request.operation)}`,
          );
        }
        return operation(tx, request.input as never);
      }
      case 'changes':
        return working(request.id).hasChanges();
      case 'prepare': {
        const found = find(request.id);
        // From its vote on, only the decision ends it.
        found.idle[Symbol.dispose]();
        return (found.vote ??= found.branch.prepare());
      }
      case 'commit-alone':
        working(request.id);
        return close(request.id).commitAlone();
      case 'leave':
        close(request.id).leave();
        return undefined;
      case 'finish':
        return open.has(request.id)
          ? close(request.id).finish(request.outcome)
          : participant.finish(request.id, request.outcome);
      case 'in-doubt':
        return participant.inDoubt(request.prefix);
      case 'outcome-of':
        return participant.outcomeOf?.(request.receipt);
    }
  };
  return transport.respond(channelOf(participant.name), async ({ body }) => {
    let reply: Answer;
    try {
      reply = { value: await answer(parseRequest(body)) };
    } catch (error) {
      reply = { error: { code: errorCode(error) ?? 'FAILED', message: describeError(error) } };
    }
    return Buffer.from(JSON.stringify(reply));
  });
}

/** Options of {@link remoteParticipant}. */
export interface RemoteOptions {
  /** The name of the participant that the other node serves. */
  readonly name: string;
  readonly node: NodeId;
  /**
   * How long one answer may take, in milliseconds.
   * @defaultValue 10_000
   */
  readonly timeoutMs?: number;
}

/** A participant that another node serves with {@link serveParticipant}. */
export function remoteParticipant<Offered extends Operations<never>>(
  transport: Transport,
  options: RemoteOptions,
): Participant<RemoteTransaction<Offered>> {
  optionNames('options', options, { name: true, node: true, timeoutMs: true });
  const name = identifierOption('name', options.name);
  const node = identifierOption('node', options.node);
  const timeoutMs = numberOption('timeoutMs', options.timeoutMs ?? 10_000, { min: 1 });
  const ask = async (request: Request, signal?: AbortSignal): Promise<unknown> => {
    const body = Buffer.from(JSON.stringify(request));
    const bytes = await transport.request(node, channelOf(name), body, {
      timeoutMs,
      ...(signal !== undefined && { signal }),
    });
    const answer = JSON.parse(Buffer.from(bytes).toString()) as Answer;
    if ('error' in answer) throw new AtomicCommitError(answer.error.code, answer.error.message);
    return answer.value;
  };
  return {
    name,
    async begin(id, { isolation, signal }) {
      await ask({ do: 'begin', id, ...(isolation !== undefined && { isolation }) }, signal);
      return {
        tx: {
          call: (operation, input) => ask({ do: 'call', id, operation, input }, signal) as Promise<never>,
        },
        hasChanges: async () => (await ask({ do: 'changes', id }, signal)) === true,
        prepare: async () => (await ask({ do: 'prepare', id }, signal)) as string | undefined,
        commitAlone: async () => {
          await ask({ do: 'commit-alone', id });
        },
        finish: async (outcome) => (await ask({ do: 'finish', id, outcome })) as BranchEnd,
        leave: () => {
          ask({ do: 'leave', id }).catch(() => undefined);
        },
      };
    },
    inDoubt: async (prefix) => (await ask({ do: 'in-doubt', prefix })) as readonly string[],
    finish: async (id, outcome) => (await ask({ do: 'finish', id, outcome })) as BranchEnd,
    outcomeOf: async (receipt) => (await ask({ do: 'outcome-of', receipt })) as Outcome | undefined,
  };
}

function channelOf(participant: string): string {
  return `atomic-commit/${participant}`;
}

const REQUESTS: readonly string[] = [
  'begin',
  'call',
  'changes',
  'prepare',
  'commit-alone',
  'leave',
  'finish',
  'in-doubt',
  'outcome-of',
];
const ID = /^quorate\/[a-z0-9_/-]{1,56}$/i;

/** Checks what another node sent. Identifiers go into statements, so they may hold nothing else. */
function parseRequest(body: Uint8Array): Request {
  const request = JSON.parse(Buffer.from(body).toString()) as Partial<Record<string, unknown>> | null;
  const id = request?.['id'] ?? request?.['prefix'];
  const outcome = request?.['outcome'];
  const isolation = request?.['isolation'];
  const known =
    REQUESTS.includes(String(request?.['do'])) &&
    (request?.['do'] === 'outcome-of' || (typeof id === 'string' && ID.test(id))) &&
    (outcome === undefined ? request?.['do'] !== 'finish' : outcome === 'commit' || outcome === 'abort') &&
    (isolation === undefined ||
      (typeof isolation === 'string' && /^(read committed|repeatable read|serializable)$/.test(isolation)));
  if (!known)
    throw new AtomicCommitError('MALFORMED_REQUEST', `${describeValue(body)} are no request of this version`);
  return request as unknown as Request;
}
