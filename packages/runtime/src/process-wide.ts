/**
 * State that must exist once in a process, although a module is loaded more than once: by the layers of a bundler, by a hot
 * reload, or in two installed versions.
 */

/**
 * The value that the first copy of a module has made under `name`. Copies may be of different releases, so a value that
 * changes its shape needs a new name. That includes the objects in it and the parameters of their methods. If the copies must
 * keep sharing it, each shape has to work in both directions instead.
 */
export function processWide<T>(name: string, make: () => T): T {
  return ((globalThis as Record<symbol, unknown>)[Symbol.for(`@quorate/${name}`)] ??= make()) as T;
}

/** Lets `instanceof` recognise the instances of every copy of a class. Call it in a static block. */
export function shareIdentity(type: { readonly prototype: object }, name: string): void {
  const brand = Symbol.for(`@quorate/${name}`);
  Object.defineProperty(type.prototype, brand, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    value: (value: unknown) => typeof value === 'object' && value !== null && brand in value,
  });
}
