import { healthHandler, type HealthSource } from '@quorate/runtime';

/** Whether a probe of Kubernetes passes. Liveness is asked as if the present trouble had lasted for ever. */
export function probe(part: HealthSource, path: 'ready' | 'live'): boolean {
  const health = part.health();
  const worse = health.status === 'degraded' && ({ status: 'stalled', retrying: true } as const);
  const aged = path === 'live' ? { ...health, ...worse, sinceMs: 0 } : health;
  let answer = 0;
  healthHandler({ part: { health: () => aged } })(
    { url: `/${path}` },
    { writeHead: (status) => (answer = status), end: () => undefined },
  );
  return answer === 200;
}
