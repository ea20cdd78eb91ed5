// @tier slow
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { compiled, freePorts, freshDatabase } from '@quorate/testing';
import { Pool } from 'pg';
import { expect, it, onTestFinished } from 'vitest';
import { TABLES } from '../../src/tables.ts';

it('processes an upload that has the id of a deleted file', async () => {
  const database = await freshDatabase('postgres');
  const pool = new Pool({ connectionString: database.url });
  onTestFinished(() => pool.end().then(() => database.drop()));
  await pool.query(TABLES);
  const port = String((await freePorts(1))[0]);
  const env = { ...process.env, DATABASE_URL: database.url, PORT: port, ADMIN_TOKEN: 'a'.repeat(32) };
  for (const name of ['web', 'worker']) {
    const program = await compiled(join(import.meta.dirname, `../../src/${name}.ts`));
    const child = spawn(process.execPath, [program], { env, stdio: ['ignore', 'ignore', 'inherit'] });
    onTestFinished(() => void child.kill('SIGKILL'));
  }

  async function call(method: string, path: string, body?: object): Promise<string> {
    const headers = { 'content-type': 'application/json' };
    const response = await fetch(`http://127.0.0.1:${port}${path}`, {
      method,
      headers,
      body: JSON.stringify(body),
    });
    expect(response.ok).toBe(true);
    return response.text();
  }
  const upload = (user: string) => call('POST', `/users/${user}/assets`, [{ id: 'holiday', content: 'mp4' }]);
  const progress = () => call('GET', '/assets/holiday/progress');
  const count = async (table: string) => (await pool.query(`select from ${table}`)).rowCount;
  const counts = async () => ({ renditions: await count('renditions'), mails: await count('mails') });

  await expect.poll(progress).toBe('{}');
  await upload('ann');
  await expect.poll(counts).toEqual({ renditions: 2, mails: 1 });

  // Deleting a user erases the content of the tasks, and leaves their ids taken.
  await call('DELETE', '/users/ann');
  await upload('bob');
  await expect.poll(counts).toEqual({ renditions: 2, mails: 2 });

  await call('DELETE', '/assets/holiday');
  expect(await progress()).toBe('{}');

  // The file is deleted during its transcoding, unless this process stalls.
  await upload('bob');
  await expect.poll(progress).toMatch(/running|completed/);
  await call('DELETE', '/assets/holiday');
  await upload('bob');
  await expect.poll(progress).toContain('completed');
  await expect.poll(() => count('renditions')).toBe(2);

  // A task that the cancellation does not reach in time completes, and leaves the new file alone.
  await call('DELETE', '/assets/holiday');
  await upload('bob');
  await expect.poll(progress).toMatch(/running|completed/);
  await pool.query(
    `delete from assets; insert into assets (id, owner, content) values ('holiday', 'bob', 'jpeg')`,
  );
  await expect.poll(progress).toContain('completed');
  expect(await count('renditions')).toBe(0);
});
