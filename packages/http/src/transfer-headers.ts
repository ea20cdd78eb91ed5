/** These describe one transfer, and the server sets them anew. */
const TRANSFER_HEADERS = ['connection', 'content-length', 'keep-alive', 'trailer', 'transfer-encoding'];

/** The headers of a response that still hold when its body is sent on. */
export function lastingHeaders(response: Response): [name: string, value: string][] {
  // fetch() unpacks a body, and leaves the header that says it is packed.
  const dropped = response.url === '' ? TRANSFER_HEADERS : [...TRANSFER_HEADERS, 'content-encoding'];
  return [...response.headers].filter(([name]) => !dropped.includes(name));
}
