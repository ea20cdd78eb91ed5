/** A definition is known by its name and version, and not by its object: a bundler or a hot reload evaluates its module twice. */
import { InvalidOptionError } from '@quorate/runtime';
import type { AnyDefinition } from '../../definition/definition.js';

/** The name under which a coordinator holds a definition. */
export function keyOf(definition: Pick<AnyDefinition, 'name' | 'version'>): string {
  return `${definition.name} version ${String(definition.version)}`;
}

/**
 * The definition that runs for `given`.
 * @throws InvalidOptionError if none is held, or if the one that is held has other steps
 */
export function heldCopy(given: AnyDefinition, held: ReadonlyMap<string, AnyDefinition>): AnyDefinition {
  const key = keyOf(given);
  const found = held.get(key);
  if (found === undefined)
    throw new InvalidOptionError(
      'definition',
      key,
      'registered at this coordinator: list it in the option sagas of quorate(), or in definitions of createCoordinator(); a task goes in the option tasks, or comes from declareTask',
    );
  if (found === given || outlineOf(found) === outlineOf(given)) return found;
  throw new InvalidOptionError(
    'definition',
    key,
    'the one that is registered at this coordinator, which has other steps; give it a version of its own, or restart after an edit',
  );
}

function outlineOf(definition: AnyDefinition): string {
  return 'steps' in definition ? definition.shape : JSON.stringify(['tcc', ...definition.branchNames]);
}
