/** Payloads with numbers that JavaScript cannot hold, such as the 64-bit ids that a trigger writes. */

/** A payload, with its text where parsing changed a number. */
export interface ParsedPayload {
  readonly payload: unknown;
  readonly payloadJson?: string;
}

/** Finds every number that may not survive, and little else. */
const SUSPECT = /[\d.]{16}|\.\d*0(?!\d)|\.0{6}|(?:-0|\d[eE][+-]?\d+)\s*(?:[,\]}]|$)/;
const TOKENS = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*|[{}[\],:]/g;

/** Parses a payload. */
export function parsePayload(json: string): ParsedPayload {
  const payload: unknown = JSON.parse(json);
  return isExact(json) ? { payload } : { payload, payloadJson: json };
}

function isExact(json: string): boolean {
  if (!SUSPECT.test(json)) return true;
  for (const [token] of json.matchAll(TOKENS))
    if (/^[-\d]/.test(token) && String(Number(token)) !== token) return false;
  return true;
}

/** Writes a payload: as it came, unless somebody has changed it. */
export function stringifyPayload({ payload, payloadJson }: ParsedPayload): string {
  const json = JSON.stringify(payload);
  return payloadJson !== undefined && JSON.stringify(JSON.parse(payloadJson)) === json ? payloadJson : json;
}

/** Notes payloads that were parsed from JSON, and returns the function that undoes what a handler has done to them since. */
export function notePayloads(messages: readonly ParsedPayload[]): () => void {
  const texts = messages.map(({ payload, payloadJson }) => payloadJson ?? JSON.stringify(payload));
  return () => {
    for (const [at, message] of messages.entries())
      Object.assign(message, { payload: JSON.parse(texts[at] ?? 'null') as unknown });
  };
}

/** A member of a JSON object, given its text and what that was parsed to. */
export function payloadIn(json: string, parsed: unknown, member = 'payload'): ParsedPayload {
  if (isExact(json)) return { payload: parsed ?? null };
  let [depth, previous, found] = [0, '', 'null'];
  let start: number | undefined;
  for (const { 0: token, index } of json.matchAll(TOKENS)) {
    if (depth === 1 && token === ':' && JSON.parse(previous) === member) start = index + 1;
    if (depth === 1 && start !== undefined && (token === ',' || token === '}'))
      [found, start] = [json.slice(start, index), undefined];
    if (token === '{' || token === '[') depth++;
    if (token === '}' || token === ']') depth--;
    previous = token;
  }
  return parsePayload(found.trim());
}
