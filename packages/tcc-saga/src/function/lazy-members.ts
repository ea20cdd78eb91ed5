/**
 * Getters that all contexts share. V8 allocates the getters of an object literal in its old generation, from where they would keep
 * the whole run of each task alive until the next full collection.
 */

/**
 * The hidden member that computes a context's lazy members. A getter finds it through its receiver, which may inherit from the context
 * or be a proxy of it. So it is no private field, and no symbol, which a proxy that prints its keys could not handle.
 */
const READ = 'quorateLazyMember';

type Read<Name> = (name: Name) => unknown;

/** Makes a function that gives an object an enumerable getter for each of these names. The getters call `read`. */
export function lazyMembers<const Name extends string>(
  ...names: readonly Name[]
): <Target extends object>(target: Target, read: Read<Name>) => Target {
  const getters = names.map((name) => ({
    name,
    descriptor: {
      get(this: { readonly [READ]: Read<Name> }): unknown {
        return this[READ](name);
      },
      enumerable: true,
      configurable: true,
    },
  }));
  return (target, read) => {
    for (const { name, descriptor } of getters) Object.defineProperty(target, name, descriptor);
    return Object.defineProperty(target, READ, { value: read, configurable: true });
  };
}
