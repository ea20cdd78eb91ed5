/**
 * The releases that are out, the oldest first. `format` is also the number of the release, and begins the name of its folder of golden
 * data. That name ends with the commit that wrote the data, which can be earlier than the released `commit`.
 */
const RELEASES = [
  { format: 1, version: undefined, commit: '50ca6b2' },
  { format: 2, version: undefined, commit: '2d89271' },
  { format: 3, version: undefined, commit: 'd158571b' },
  { format: 4, version: undefined, commit: '7fedafb1' },
  { format: 5, version: '1.0.0', commit: 'cfa8f814' },
  { format: 6, version: '1.1.0', commit: 'f59c0806' },
  { format: 7, version: '1.2.0', commit: 'd0b7f6f8' },
  { format: 8, version: '1.3.0', commit: 'efd88356' },
  { format: 9, version: '1.4.0', commit: '6f7dcdcf' },
  { format: 10, version: '1.5.0', commit: '4d36b3a9' },
  { format: 11, version: '1.6.0', commit: '980496d3' },
];

/** The version that users have. */
export const LAST_VERSION = RELEASES.at(-1)?.version ?? '';

/** The commit of that version. */
export const LAST_RELEASE = RELEASES.at(-1)?.commit ?? '';
