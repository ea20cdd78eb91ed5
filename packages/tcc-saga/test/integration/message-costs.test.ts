// @tier slow
import type { Socket } from 'node:net';
import { createCoordinator, defineSaga, sagaClient } from '@quorate/tcc-saga';
import { afterAll, expect, it, onTestFinished } from 'vitest';
import { sagaDatabase } from './support.js';

const database = await sagaDatabase();
afterAll(() => database.drop());

const sockets = new Set<Socket>();
database.pool.on('acquire', (client) => {
  sockets.add((client as unknown as { connection: { stream: Socket } }).connection.stream);
});

/** The bytes that `work` sends and receives. */
async function bytesOf(work: () => Promise<unknown>): Promise<number> {
  const total = () => [...sockets].reduce((sum, one) => sum + one.bytesRead + one.bytesWritten, 0);
  const before = total();
  await work();
  return total() - before;
}

const account = defineSaga('account', async (s, { left, rounds }: { left: number; rounds: number }) => {
  for (let round = 0; round < rounds; round++) (await s.receive('add')).reply(--left);
  return left > 0 ? s.continueAs({ left, rounds }) : undefined;
});

/** It works only in `drain`, so that no poll is counted. */
function open() {
  const coordinator = createCoordinator({ db: database.db, definitions: [account], pollMs: 600_000 });
  onTestFinished(() => coordinator.close());
  return coordinator;
}

const PAYLOAD = 'x'.repeat(1_000);

it('a signal, a request and a reading move the same bytes after 10 and after 100 messages, also from a new process', async () => {
  const worker = open();
  await worker.begin(account, { id: 'long', input: { left: 999, rounds: 999 } });
  const costs = [];
  for (const count of [10, 90]) {
    for (let at = 0; at < count; at++) await worker.signal('long', 'add', PAYLOAD);
    await worker.drain();
    // A claim reads the pages that are new and the one before them, so the large page of this burst counts twice more.
    for (let at = 0; at < 2; at++) await worker.signal('long', 'add', PAYLOAD).then(() => worker.drain());
    const [web, dedupeKey] = [open(), String(count)];
    const signal = await bytesOf(() => web.signal('long', 'add', PAYLOAD, { dedupeKey }));
    const answering = await bytesOf(() => worker.drain());
    const request = await bytesOf(() =>
      Promise.all([sagaClient(worker).request('long', 'add', PAYLOAD), worker.drain()]),
    );
    costs.push([signal, answering, request, await bytesOf(() => sagaClient(web).read('long'))]);
  }
  const [early = [], late = []] = costs;
  for (const [at, bytes] of late.entries()) expect(bytes).toBeLessThan(2 * (early[at] ?? 0));
});

it('a backlog that is five times as long costs a loop less than eight times the bytes', async () => {
  const worker = open();
  const costs = [];
  for (const left of [40, 200]) {
    const id = `backlog of ${String(left)}`;
    await worker.begin(account, { id, input: { left, rounds: 10 }, labels: { id } });
    const sending = await bytesOf(async () => {
      for (let at = 0; at < left; at++) await worker.signal(id, 'add', PAYLOAD, { dedupeKey: String(at) });
    });
    const handling = await bytesOf(() => worker.drain());
    expect(await sagaClient(worker).read(id)).toMatchObject({ status: 'completed' });
    const { rows } = await database.pool.query<{ bytes: number }>(
      'select sum(octet_length(mail))::integer as bytes from saga_instance join saga_instance_label using (id) where label = $1',
      [`id=${id}`],
    );
    costs.push([sending, handling, rows[0]?.bytes ?? 0]);
  }
  const [small = [], large = []] = costs;
  for (const [at, bytes] of large.entries()) expect(bytes).toBeLessThan(8 * (small[at] ?? 0));
});
