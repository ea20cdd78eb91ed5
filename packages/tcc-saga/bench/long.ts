/** Function sagas of 200 and 2,000 steps: their time, the bytes that they send, and how soon a survivor goes on with one. */
import { Socket } from 'node:net';
import { deferred, systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import { pgDatabase } from '@quorate/sql/pg';
import { createCoordinator, defineSaga, tccSagaEvents, tccSagaSchema } from '@quorate/tcc-saga';
import { isolated } from '@quorate/testing';
import { median, reportTable } from '@quorate/testing/bench';
import { Pool } from 'pg';
import { quick } from './contest.js';

const SIZES = quick ? [20, 200] : [200, 2_000];
const RESULT = 'x'.repeat(100);
const server = await isolated('postgres', { settings: { fsync: 'on' } });
const sockets: Socket[] = [];
const stream = (): Socket => {
  const socket = new Socket();
  sockets.push(socket);
  return socket;
};
const pool = new Pool({ connectionString: server.url, max: 10, stream });
const db = pgDatabase(pool);
await migrate(db, tccSagaSchema);
const sent = (): number => sockets.reduce((sum, socket) => sum + socket.bytesWritten, 0);

interface Figures {
  readonly ms: number;
  readonly bytes: number;
  readonly resumeMs: number;
}

/** One coordinator runs all steps and is closed in a further one. Another one then claims the saga. */
async function measure(steps: number): Promise<Figures> {
  let reached = deferred();
  const line = defineSaga('line', async (s) => {
    for (let n = 0; n < steps; n++)
      await s.step(`step ${String(n)}`, { run: () => RESULT, compensate: () => undefined });
    await s.step('last', {
      run({ attempt }) {
        reached.resolve();
        return attempt === 1 ? new Promise(() => undefined) : undefined;
      },
    });
  });
  const first = createCoordinator({ db, definitions: [line] });
  await first.start();
  const [startMs, before] = [systemRuntime.monotonic(), sent()];
  const { id } = await first.begin(line, { input: null });
  await reached.promise;
  const [ms, bytes] = [systemRuntime.monotonic() - startMs, sent() - before];
  await first.close({ drainMs: 0 });

  reached = deferred();
  let claimedMs = 0;
  const leave = tccSagaEvents.step.subscribe(({ point }) => {
    if (point === 'claimed') claimedMs = systemRuntime.monotonic();
  });
  const survivor = createCoordinator({ db, definitions: [line] });
  survivor.start();
  await reached.promise;
  const resumeMs = systemRuntime.monotonic() - claimedMs;
  leave();
  await survivor.wait(id);
  await survivor.close();
  return { ms, bytes, resumeMs };
}

await measure(SIZES[0] ?? 0);
const rounds = SIZES.map((): Figures[] => []);
for (let round = 0; round < (quick ? 1 : 3); round++)
  for (const [at, steps] of SIZES.entries()) rounds[at]?.push(await measure(steps));
const of = (at: number, figure: keyof Figures): number =>
  median((rounds[at] ?? []).map((one) => one[figure]));
const rows = SIZES.map((steps, at): [string, Record<string, number | string>] => [
  `${String(steps)} steps`,
  {
    ms: Math.round(of(at, 'ms')),
    'time relative to the first row': (of(at, 'ms') / of(0, 'ms')).toFixed(1),
    'kB sent': Math.round(of(at, 'bytes') / 1000),
    'bytes relative to the first row': (of(at, 'bytes') / of(0, 'bytes')).toFixed(1),
    'ms from a claim to the next step': Math.round(of(at, 'resumeMs')),
  },
]);
reportTable('Long function sagas', Object.fromEntries(rows));
await pool.end();
await server.stop();
