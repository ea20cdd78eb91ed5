import { healthHandler, QuorateError } from '@quorate/runtime';
import { HealthTracker, worstHealth } from '@quorate/runtime/internal';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { expect, it } from 'vitest';

it('readiness fails with a stall, liveness only after a long one, and neither shows a message', async () => {
  const runtime = createVirtualRuntime();
  const relay = new HealthTracker(runtime);
  const handle = healthHandler(
    { relay, other: new HealthTracker(runtime) },
    { runtime, restartAfterMs: 60_000 },
  );
  const get = (url: string) => {
    const answer = { status: 0, body: '' };
    handle({ url }, { writeHead: (status) => (answer.status = status), end: (body) => (answer.body = body) });
    return answer;
  };
  const probes = () => [get('/health/ready').status, get('/health/live?from=kubelet').status];

  relay.failed(new QuorateError('DEADLINE_EXCEEDED', 'db.internal did not answer'));
  expect(probes()).toEqual([200, 200]);
  await runtime.advance(30_000);
  expect(probes()).toEqual([503, 200]);
  expect(JSON.parse(get('/').body)).toEqual({
    ok: false,
    parts: {
      relay: { status: 'stalled', since: '2020-01-01T00:00:30.000Z', lastError: 'DEADLINE_EXCEEDED' },
      other: { status: 'working', since: '2020-01-01T00:00:00.000Z' },
    },
  });
  await runtime.advance(60_000);
  expect(probes()).toEqual([503, 503]);
  relay.succeeded();
  expect(probes()).toEqual([200, 200]);
});

it('the handler refuses a part without health, and a part in place of the object of parts', () => {
  const part = new HealthTracker(createVirtualRuntime());
  expect(() => healthHandler({ pool: {} as never })).toThrow(
    /parts\.pool must be a part with a method health/,
  );
  expect(() => healthHandler(part as never)).toThrow(/such as { relay, coordinator }/);
});

it('a whole is as healthy as its worst piece, since that began, with the error of any', () => {
  const lastError = new Error('earlier');
  const working = { status: 'working', sinceMs: 9, lastError } as const;
  const degraded = (sinceMs: number) => ({ status: 'degraded', sinceMs }) as const;
  expect(worstHealth(working, degraded(5), undefined, degraded(3))).toEqual({ ...degraded(3), lastError });
  expect(worstHealth({ status: 'working', sinceMs: 1 }, working)).toEqual(working);
});

it.each([
  [true, new Error('Connection is closed.')],
  [true, Object.assign(new Error('permission denied'), { code: '42501' })],
  [true, new TypeError('fetch failed', { cause: new Error('other side closed') })],
  [false, new Error('polling failed', { cause: Object.assign(new Error('no'), { code: '28P01' }) })],
  [false, new Error('READONLY You cannot write against a read only replica.')],
])('a part that keeps trying is alive (%s) after %s, and one that gave up is not', async (isAlive, error) => {
  const runtime = createVirtualRuntime();
  const [trying, other] = [new HealthTracker(runtime), new HealthTracker(runtime)];
  const handle = healthHandler(
    { part: { health: () => worstHealth(trying.health(), other.health()) } },
    { runtime },
  );
  const live = (answer = { status: 0 }) => {
    handle({ url: '/live' }, { writeHead: (status) => (answer.status = status), end: () => undefined });
    return answer.status === 200;
  };
  trying.failed(error);
  await runtime.advance(600_000);
  expect(live()).toBe(isAlive);
  other.stopped(
    new Error('the storage failed', { cause: Object.assign(new Error('no'), { code: 'EPIPE' }) }),
  );
  await runtime.advance(600_000);
  expect(live()).toBe(false);
});

it('by default an unreachable server never fails liveness, and another stall does', async () => {
  const runtime = createVirtualRuntime();
  const part = new HealthTracker(runtime);
  const handle = healthHandler({ part }, { runtime });
  const probe = (url: string, answer = { status: 0 }) => {
    handle({ url }, { writeHead: (status) => (answer.status = status), end: () => undefined });
    return answer.status;
  };
  part.failed(
    new Error('polling failed', { cause: Object.assign(new Error('no'), { code: 'ECONNREFUSED' }) }),
  );
  await runtime.advance(86_400_000);
  expect([probe('/ready'), probe('/live')]).toEqual([503, 200]);
  part.failed(new TypeError('a bug'));
  expect(probe('/live')).toBe(503);
});
