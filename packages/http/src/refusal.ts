/** The title of a problem without a type is the phrase of its status. */
const TITLES = {
  400: 'Bad Request',
  401: 'Unauthorized',
  409: 'Conflict',
  413: 'Content Too Large',
  422: 'Unprocessable Content',
} as const;

/** The answer to a request that is refused, as problem details (RFC 9457) with a stable `code`. */
export function refusal(code: string, detail: string, status: keyof typeof TITLES): Response {
  return Response.json(
    { title: TITLES[status], status, detail, code },
    {
      status,
      headers: { 'content-type': 'application/problem+json', ...(status === 409 && { 'retry-after': '1' }) },
    },
  );
}
