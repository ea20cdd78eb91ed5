import { InvalidOptionError } from '@quorate/runtime';

/** Makes a part from the options under `name`. An error names such an option as the caller wrote it: `relay.leaseMs`. */
export function part<Options extends object, Part>(
  name: string,
  own: Options | undefined,
  create: (own: Options | undefined) => Part,
): Part {
  if (own !== undefined && (typeof own !== 'object' || (own as unknown) === null))
    throw new InvalidOptionError(name, own, 'an object of options');
  try {
    return create(own);
  } catch (error) {
    if (!(error instanceof InvalidOptionError)) throw error;
    const option = error.option.replace(/^options\./, '');
    if (!Object.hasOwn(own ?? {}, option.replace(/\..*/, ''))) throw error;
    throw new InvalidOptionError(`${name}.${option}`, error.value, error.expected);
  }
}
