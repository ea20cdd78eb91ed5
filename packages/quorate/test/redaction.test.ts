import { writeFileSync } from 'node:fs';
import { inspect } from 'node:util';
import { addRedaction, errorReporter, systemRuntime } from '@quorate/runtime';
import { defineTask, NonRetryableError, quorate, type Redact } from 'quorate';
import { main } from 'quorate/cli';
import { expect, it, onTestFinished, vi } from 'vitest';
import { openDatabase } from './fuzz/databases.js';

const redact: Redact = (text, field) =>
  field === 'name' || field === 'phone' ? '(hidden)' : text.replaceAll(/[\w.]+@[\w.]+/g, '(address)');
const ann = { name: 'Annabel', phone: 5550199, contacts: ['ann77@example.com'], plan: 'gold' };
const PERSONAL = /Annabel|5550199|@example/;

it('hides the same texts and fields in the logs, the inspector and the commands', async () => {
  await using database = await openDatabase('sqlite');
  const fail = () =>
    Promise.reject(Object.assign(new NonRetryableError('550 ann77@example.com'), { row: ann }));
  const bounce = defineTask<typeof ann>('bounce', fail);
  const logged: Error[] = [];
  const q = await quorate({
    ...database.options,
    start: false,
    redact,
    sagas: [bounce],
    events: { mail: fail },
    logger: { error: (error) => logged.push(error) },
  });
  const token = 'a-token-of-this-test';
  const inspector = q.inspector({ token, enabled: true });
  await q.db.transaction((tx) =>
    q.outbox.publish(tx, { id: 'm', topic: 'mail', key: 'ann77@example.com', payload: ann }),
  );
  await q.coordinator.begin(bounce, { id: 't', input: ann, labels: { user: 'ann77@example.com' } });
  await q.drain();

  expect(inspect(logged, { depth: null })).toContain('550 (address)');
  expect(inspect(logged, { depth: null })).not.toMatch(PERSONAL);

  const views = [
    'panel=Outbox',
    'panel=Outbox&item=m',
    'panel=Sagas&item=t',
    'panel=Events',
    'overview',
    'follow=t',
  ];
  for (const view of views) {
    const request = new Request(`http://localhost/?${view}`, {
      headers: { authorization: `Bearer ${token}` },
    });
    const reader = (await inspector.fetch(request)).body?.getReader();
    let text = '';
    while (!text.includes('\n\n'))
      text += Buffer.from((await reader?.read())?.value as Uint8Array).toString();
    await reader?.cancel();
    expect(text, view).toContain('(address)');
    expect(text, view).not.toMatch(PERSONAL);
  }
  await q.close();

  async function command(line: string): Promise<string> {
    const lines: string[] = [];
    const output = { out: (one: string) => lines.push(one), error: (one: string) => lines.push(one) };
    await main([...line.split(' '), '--database', database.url], { program: '', version: '', output });
    return lines.join('\n');
  }
  expect(await command('outbox show --id m')).toMatch(PERSONAL);
  const file = `${database.url.slice('sqlite:'.length)}.mjs`;
  writeFileSync(file, `export const redact = ${String(redact)}`);
  vi.stubEnv('QUORATE_REDACT', file);
  onTestFinished(() => void vi.unstubAllEnvs());
  for (const line of ['outbox list', 'outbox show --id m', 'saga show --id t', 'saga show --id t --json']) {
    expect(await command(line), line).toContain('(address)');
    expect(await command(line), line).not.toMatch(PERSONAL);
  }
  expect(await command('outbox show --id m --json')).toContain('"plan":"gold"');

  expect(await command('outbox erase --key ann77@example.com')).toContain('erased: 1');
  expect(await command('saga erase --key t')).toContain('erased: 1');
  expect(await database.tablesWith('Annabel')).toEqual([]);
});

it('shows nothing of a text on which the hook fails', () => {
  onTestFinished(addRedaction((text) => (text.includes('@') ? (JSON.parse(text) as string) : text)));
  const logged: Error[] = [];
  errorReporter(systemRuntime, { logger: { error: (error) => logged.push(error) } })(
    new Error('a@b'),
    'mailing failed',
  );
  expect(logged.map(({ message }) => message)).toEqual(['BACKGROUND_FAILURE: mailing failed: [redacted]']);
});
