// @tier night
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { compiled, freePorts, freshDatabase } from '@quorate/testing';
import { Pool } from 'pg';
import { expect, it, onTestFinished } from 'vitest';
import { TABLES } from '../../src/tables.ts';

const [RESTARTS, PHOTOS, VIDEOS] = [10, 40, 2];

it('loses no task and repeats none in ten rolling restarts, with one attempt for each task', async () => {
  const database = await freshDatabase('postgres');
  const pool = new Pool({ connectionString: database.url });
  onTestFinished(() => pool.end().then(() => database.drop()));
  await pool.query(TABLES);
  const port = String((await freePorts(1))[0]);
  const env = {
    ...process.env,
    DATABASE_URL: database.url,
    PORT: port,
    ADMIN_TOKEN: 'a'.repeat(32),
    RELEASE: '2',
    ATTEMPTS: '1',
    NODE_DEBUG: 'media',
  };
  const logs: { text: string }[] = [];

  async function start(name: string) {
    const child = spawn(
      process.execPath,
      [await compiled(join(import.meta.dirname, `../../src/${name}.ts`))],
      { env },
    );
    onTestFinished(() => void child.kill('SIGKILL'));
    const log = { text: '' };
    logs.push(log);
    for (const output of [child.stdout, child.stderr])
      output.on('data', (chunk) => (log.text += String(chunk)));
    async function stop(): Promise<void> {
      child.kill('SIGTERM');
      expect(await once(child, 'close')).toEqual([0, null]);
    }
    return { log, stop };
  }

  async function upload(round: number, format: string, count: number): Promise<void> {
    const assets = Array.from({ length: count }, (_, at) => ({
      id: `${format}-${round}-${at}`,
      content: format,
    }));
    const request = {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(assets),
    };
    expect((await fetch(`http://127.0.0.1:${port}/users/ann/assets`, request)).status).toBe(202);
  }

  const web = await start('web');
  await expect.poll(async () => (await fetch(`http://127.0.0.1:${port}/assets/none/progress`)).ok).toBe(true);
  let worker = await start('worker');
  for (let round = 0; round < RESTARTS; round++) {
    const old = worker;
    await upload(round, 'mp4', VIDEOS);
    await expect.poll(() => old.log.text).toContain(`running transcode/mp4-${round}-`);
    // The old worker is stopped in the middle of a video and of an import, while its successor starts.
    worker = await start('worker');
    await upload(round, 'jpeg', PHOTOS);
    await expect.poll(() => old.log.text + worker.log.text).toContain(`running metadata/jpeg-${round}-`);
    await old.stop();
  }

  const counts =
    'select (select count(*)::int from renditions) as renditions, (select count(*)::int from mails) as mails';
  await expect
    .poll(async () => (await pool.query<object>(counts)).rows)
    .toEqual([{ renditions: RESTARTS * (PHOTOS + 2 * VIDEOS), mails: RESTARTS * VIDEOS }]);
  await Promise.all([worker.stop(), web.stop()]);
  const output = logs.map(({ text }) => text).join('');
  const runs = output.match(/running \w+\/\S+/g) ?? [];
  const tasks = RESTARTS * (2 * PHOTOS + 4 * VIDEOS);
  expect([runs.length, new Set(runs).size]).toEqual([tasks, tasks]);
  expect(output).not.toMatch(/failed|_CLOSED/);
});
