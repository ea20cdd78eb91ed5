import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import Database from 'better-sqlite3';
import { defineSaga, defineTask } from 'quorate';
import { main } from 'quorate/cli';
import { testQuorate } from 'quorate/testing';
import { expect, it, onTestFinished } from 'vitest';

const HOSTILE = 'x\u001b[2J\u009b\u0007\r\nFORGED\u202e';
/** Names have no control characters, but may have the marks that reorder or end a line. */
const NAME = 'a\u202e\u2028FORGED';

it("prints users' text as text, and exactly with --json", async () => {
  const folder = mkdtempSync(join(tmpdir(), 'command-text-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'shop.db');
  const fail = () => Promise.reject(new Error(HOSTILE));
  const mail = defineTask('mail', fail, { maxAttempts: 1 });
  const order = defineSaga('order', async (s) => {
    await s.step(NAME, { run: fail, retry: { attempts: 1 } }).catch(() => undefined);
    return s.waitFor('payment');
  });
  const q = await testQuorate({
    db: new Database(file),
    tasks: [mail],
    sagas: [order],
    events: { [NAME]: fail },
    relay: { maxAttempts: 1 },
    onError: () => undefined,
  });
  await q.task(mail).begin({ id: NAME, input: undefined });
  await q.coordinator.begin(order, {
    id: `${NAME}1`,
    input: HOSTILE,
    dedupeKey: NAME,
    labels: { user: NAME },
  });
  await q.db.transaction((tx) =>
    q.outbox.publish(tx, { id: NAME, topic: NAME, key: NAME, payload: HOSTILE }),
  );
  await q.drain();
  await q.close();

  async function run(...args: string[]) {
    const lines: string[] = [];
    const write = (line: string) => void lines.push(line);
    const output = { out: write, error: write };
    expect(await main([...args, '--database', file], { program: '', version: '', output })).toBe(0);
    return lines.join('\n');
  }
  const show = ['saga', 'show', '--id', `${NAME}1`];
  const exact = [
    ['task', 'list', '--name', 'mail'],
    ['outbox', 'list'],
    ['outbox', 'show', '--id', NAME],
    show,
  ];
  const drawn = ['text', 'mermaid', 'svg'].map((format) => [...show, '--as', format]);
  for (const args of [
    ...exact,
    ...drawn,
    ['saga', 'list'],
    ['queues'],
    ['outbox', 'pause', '--topic', NAME],
  ]) {
    const text = await run(...args);
    expect(text).toContain('FORGED');
    expect(text.replaceAll('\n', '')).not.toMatch(/[\p{Cc}\u2028\u202e]/u);
    expect(text).not.toMatch(/^FORGED/m);
  }
  for (const args of [...exact.map((one) => [...one, '--json']), ['saga', 'export']])
    expect(await run(...args)).toContain(JSON.stringify(HOSTILE).slice(1, -1));
});
