/** Checks a request to change the members, in any mode. */
import {
  booleanOption,
  identifierOption,
  InvalidOptionError,
  numberOption,
  optionNames,
} from '@quorate/runtime';
import { ReplicationError } from '../errors.js';
import type { ChangeMembersOptions, MemberChange } from './contract.js';

const CHANGE_TIMEOUT_MS = 600_000;

/** A change with all defaults. */
export interface ChangeRequest extends Required<MemberChange> {
  readonly force: boolean;
}

/** Throws `InvalidOptionError`. */
export function readRequest(
  change: MemberChange,
  options: ChangeMembersOptions,
): ChangeRequest & { readonly timeoutMs: number } {
  optionNames('change', change, { add: true, remove: true });
  optionNames('options', options, { timeoutMs: true, signal: true, force: true });
  const [add, remove] = [namesOption('add', change.add), namesOption('remove', change.remove)];
  const both = add.find((id) => remove.includes(id));
  if (both !== undefined)
    throw new InvalidOptionError(
      'add',
      both,
      'a node that is not also removed; its replacement needs another name',
    );
  return {
    add,
    remove,
    force: booleanOption('force', options.force ?? false),
    timeoutMs: numberOption('timeoutMs', options.timeoutMs ?? CHANGE_TIMEOUT_MS, { min: 1 }),
  };
}

function namesOption(name: string, given: unknown = []): readonly string[] {
  if (!Array.isArray(given)) throw new InvalidOptionError(name, given, 'a list of names of nodes');
  return given.map((id: string, at) => identifierOption(`${name}[${String(at)}]`, id));
}

/** The members after a change. Throws `CHANGE_REFUSED` if none is left. */
export function membersAfter(members: readonly string[], { add, remove }: ChangeRequest): readonly string[] {
  const after = [...new Set([...members, ...add])].filter((id) => !remove.includes(id));
  if (after.length === 0) throw refused(`${remove.join(', ')} would take the last copy along; add a node`);
  return after;
}

/** The error for a change that did not begin. */
export function refused(why: string, cause?: unknown): ReplicationError {
  return new ReplicationError(
    'CHANGE_REFUSED',
    `the members stay as they are: ${why}`,
    cause === undefined ? {} : { cause },
  );
}

/** The error for a change that outlasts its call. */
export function unfinished(waitingFor: readonly string[], cause: unknown): ReplicationError {
  const whom = waitingFor.length === 0 ? '' : `, and waits for ${waitingFor.join(', ')}`;
  return new ReplicationError(
    'UNKNOWN_OUTCOME',
    `the change of members is not over${whom}. Call changeMembers again to wait for it, or to remove a node that is lost`,
    { cause },
  );
}

/** The error for a call on a node that takes none. */
export function notAMember(self: string, members: readonly string[]): ReplicationError {
  const others = members.filter((id) => id !== self).join(', ');
  return new ReplicationError(
    'NOT_A_MEMBER',
    `${self} was removed from the group, or is not added yet; ask one of ${others || 'its members'}`,
  );
}
