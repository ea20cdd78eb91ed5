/** Whether a program has decorators, which Node cannot run. */
export function hasDecorators(code) {
  return /^\s*@[A-Z]\w*\(/m.test(code);
}
