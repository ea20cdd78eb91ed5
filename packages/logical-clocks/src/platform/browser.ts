import { InvalidOptionError } from '@quorate/runtime';

/** Stands in for the file store in browsers, so that the root entry loads no module of Node there. */
export function fileBoundStore(path: string): never {
  throw new InvalidOptionError(
    'path',
    path,
    'replaced by an HlcBoundStore of your own: a browser has no files',
  );
}
