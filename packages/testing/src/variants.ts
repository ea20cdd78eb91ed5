/**
 * The variants of an example that a test runs. Each takes many processes and up to a minute, so CI runs the `usual`
 * ones, and `npm run test:night -- examples` the `others` too.
 */
export function variants<const T>(usual: readonly T[], others: readonly T[]): readonly T[] {
  return process.env['TEST_TIER'] === 'night' ? [...usual, ...others] : usual;
}
