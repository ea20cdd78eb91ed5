/** A number with its noun, such as `1 stuck saga` or `1,000+ stuck sagas`. */
export function counted(count: number, noun: string, atLeast = false): string {
  return `${count.toLocaleString('en')}${atLeast ? '+' : ''} ${noun}${count === 1 && !atLeast ? '' : 's'}`;
}
