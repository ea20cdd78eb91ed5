/** A response as the table holds it. docs/reference/formats.md describes the format. */
import { QuorateError } from '@quorate/runtime';
import { readBody } from '../body.js';
import { lastingHeaders } from '../transfer-headers.js';

interface StoredResponse {
  readonly v: number;
  readonly status: number;
  /** A list, because `Set-Cookie` can come several times. */
  readonly headers: [name: string, value: string][];
  /** In base64. */
  readonly body: string;
  /** The canonical fingerprint of the request. Stored responses may lack it. */
  readonly request?: string | undefined;
}

const VERSION = 1;

/** Reads a response to its end, and returns it as ASCII text, which no client's character set changes. */
export async function encodeResponse(
  response: Response,
  request: string | undefined,
  maxBytes: number,
  signal: AbortSignal,
): Promise<string> {
  const headers = lastingHeaders(response);
  const bytesLeft = maxBytes - headers.flat().join('').length;
  const body = await readBody(response, bytesLeft, signal);
  if (body === undefined || bytesLeft < 0)
    throw new QuorateError(
      'RESPONSE_TOO_LARGE',
      `the response has more than ${String(maxBytes)} bytes, so the request was rolled back; answer with less, or raise maxResponseBytes`,
    );
  const stored: StoredResponse = {
    v: VERSION,
    status: response.status,
    headers,
    body: body.toString('base64'),
    request,
  };
  return JSON.stringify(stored).replaceAll(
    /[^ -~]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

/** Makes a new response from the result of {@link encodeResponse}, and returns it with the fingerprint of its request. */
export function decodeResponse(text: string): { response: Response; request: string | undefined } {
  const { v, status, headers, body, request } = JSON.parse(text) as StoredResponse;
  if (v !== VERSION)
    throw new QuorateError(
      'RESPONSE_UNREADABLE',
      `the stored response has the format ${String(v)} of a later release; upgrade this process`,
    );
  // Statuses such as 204 refuse even an empty body.
  return {
    request,
    response: new Response(body === '' ? null : Buffer.from(body, 'base64'), { status, headers }),
  };
}
