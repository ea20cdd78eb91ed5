/** Begins that are checked in one call and happen later, in any process, as at the ticks of a schedule. */
import { InvalidOptionError } from '@quorate/runtime';
import type { AnyDefinition } from '../../definition/definition.js';
import type { Store } from '../../stores/store.js';
import { isObject } from '../../values.js';
import type { BeginOptions, Coordinator } from '../contract.js';
import { headersOfBegin, type SagaHeaders, withoutTrace } from '../rows/headers.js';
import { heldCopy } from './held-definitions.js';
import { isRemovable, TASK_QUEUES, type TaskQueues } from './task-queues.js';

/** Names this side of a coordinator. Among the options of `begin`, it says that the headers are complete. */
export const LATER = Symbol.for('@quorate/tcc-saga#later');

/** The two halves of `begin`. */
export interface LaterBegins {
  /** The names of the definitions that are held. */
  names(): string[];
  /** Throws unless the definition is held. Returns its name, and the headers of the caller's context. */
  check(definition: unknown): { readonly name: string; readonly headers: SagaHeaders };
  /** Begins the newest version of one of `names`. */
  begin(name: string, options: BeginOptions<unknown, unknown>): Promise<unknown>;
  /** Whether the instance exists and has not ended, as the caller's transaction sees it. */
  isOpen(id: string, tx: unknown): Promise<boolean>;
  /** Removes the chosen instances of a definition, if they are tasks that wait or sagas that have not begun. */
  drop(name: string, chooses: (id: string) => boolean, tx: unknown): Promise<unknown>;
}

/** Makes that side. `headers` is the coordinator's option. */
export function laterBegins(
  coordinator: Coordinator & { readonly [TASK_QUEUES]: TaskQueues },
  held: ReadonlyMap<string, AnyDefinition>,
  headers: () => unknown,
  store: () => Store,
): LaterBegins {
  return {
    names: () => [...new Set([...held.values()].map(({ name }) => name))],
    async isOpen(id, tx) {
      const [found] = await store().find({ ids: [id], limit: 1, mailIf: false }, tx as never);
      return found !== undefined && found.endedMs === undefined;
    },
    drop: (name, chooses, tx) =>
      coordinator[TASK_QUEUES].clear(name, { tx } as never, (one) => chooses(one.id) && isRemovable(one)),
    check(definition) {
      if (!isObject(definition))
        throw new InvalidOptionError('saga', definition, 'the definition of a saga or a task');
      const given = definition as unknown as AnyDefinition;
      // The tick of a declared task is left to a process that holds it.
      const { name } =
        'isTask' in given && !('body' in given) ? (given as AnyDefinition) : heldCopy(given, held);
      return { name, headers: withoutTrace(headersOfBegin(headers())) };
    },
    begin(name, options) {
      const versions = [...held.values()].filter((one) => one.name === name);
      const newest = versions.reduce((a, b) => (a.version > b.version ? a : b));
      return coordinator.begin(newest, { ...options, [LATER]: true } as never);
    },
  };
}

/** That side of a coordinator of `createCoordinator`. */
export function laterBeginsOf(coordinator: object): LaterBegins {
  return (coordinator as { readonly [LATER]: LaterBegins })[LATER];
}
