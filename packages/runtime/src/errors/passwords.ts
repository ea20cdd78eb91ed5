/** Keeps the passwords of addresses out of errors. An address may be malformed, so no parser of URLs can find them. */

const MASK = '***';
/** A password may hold any character, so it reaches to the last `@`. */
const IN_VALUE = /(?<=:\/{1,3}[^\s/:]*:).{1,1024}(?=@)/gs;
const IN_TEXT = /(?<=:\/{1,3}[^\s/:]*:)\S{1,1024}(?=@)/g;
/** With these schemes, a login without a colon is a token. */
const TOKEN = /(?<=\b(?:nats|rediss?|https?):\/\/)[^\s/:]{1,1024}(?=@)/gi;
/** A secret or a token counts only among the parameters of an address, because an id may look like `token=42`. */
const PARAMETER_IN_VALUE = /(?<=(?:password|pwd|[?&;][\w.-]{0,64}(?:secret|token))=).+?(?=&\w+=|$)/gis;
const PARAMETER = /(?<=(?:password|pwd|[?&;][\w.-]{0,64}(?:secret|token))=)[^\s&'"]+/gi;

/** An error shows only the beginning of a value, which may be very long, so only these characters are searched. */
export const SEARCHED_LENGTH = 4_096;

/** A value without its password, if it is an address. */
export function valueWithoutPassword(value: string): string {
  const start = value.slice(0, SEARCHED_LENGTH);
  return (
    withoutPasswords(start.replaceAll(IN_VALUE, MASK).replaceAll(PARAMETER_IN_VALUE, MASK)) +
    value.slice(start.length)
  );
}

/** A message without the passwords of the addresses in it. */
export function withoutPasswords(text: string): string {
  return text.replaceAll(IN_TEXT, MASK).replaceAll(TOKEN, MASK).replaceAll(PARAMETER, MASK);
}

/**
 * A message without the passwords in `values`, which it may quote in part or as paths. A password is only masked after the name
 * that precedes it, because it may also be a word of the message.
 */
export function withoutPasswordsOf(values: readonly string[], text: string): string {
  let masked = text;
  for (const value of values.flatMap((one) => [one, ...one.split(',')])) {
    const login = /:\/+([^/:]*:)(.+)@/s.exec(value) ?? /([^\s=/:"']*:)(?!\/)(.+)@/s.exec(value);
    const parameter = /((?:password|pwd|secret|token)\s*=\s*)(.+)/is.exec(value);
    for (const [, name = '', password = ''] of [login ?? [], parameter ?? []])
      for (const spelling of [JSON.stringify(password).slice(1, -1), password])
        masked = maskAfter(name, spelling, masked);
    // A client takes what follows an `@` within a password for the host.
    const host = /@([\w.-]{3,})[/?#]/.exec(login?.[2] ?? '')?.[1];
    if (host !== undefined) masked = masked.replaceAll(host, MASK).replaceAll(host.toLowerCase(), MASK);
  }
  return withoutPasswords(masked);
}

/** Masks `password`, or a beginning of it, wherever it follows `name`. */
function maskAfter(name: string, password: string, text: string): string {
  if (password === '') return text;
  const [first = '', ...parts] = text.split(name);
  const rest = parts.join(name);
  if (parts.length === 0) return text;
  let length = 0;
  while (length < password.length && rest[length] === password[length]) length++;
  const isQuoted = length >= Math.min(3, password.length);
  return first + name + (isQuoted ? MASK : '') + maskAfter(name, password, rest.slice(isQuoted ? length : 0));
}

/** The members in which errors of Node and of ioredis carry a password. */
interface ClientError {
  readonly code?: unknown;
  readonly cause?: unknown;
  /** The two errors of a `SuppressedError`. */
  readonly error?: unknown;
  readonly suppressed?: unknown;
  input?: unknown;
  command?: { readonly name?: unknown; readonly args?: unknown };
}

/** Masks the passwords in the members of a client's error and of its causes, because a logger prints them all. Never throws. */
export function maskClientError(thrown: unknown, causesLeft = 4): void {
  if (typeof thrown !== 'object' || thrown === null) return;
  const error: ClientError = thrown;
  try {
    if (error.code === 'ERR_INVALID_URL' && typeof error.input === 'string')
      error.input = withoutPasswordsOf([error.input], error.input);
    const { name, args } = error.command ?? {};
    if ((name === 'auth' || name === 'hello') && Array.isArray(args)) error.command = { name, args: [MASK] };
    if (causesLeft > 0)
      for (const inner of [error.cause, error.error, error.suppressed])
        maskClientError(inner, causesLeft - 1);
  } catch {
    // A frozen object or a getter is no error of these clients.
  }
}
