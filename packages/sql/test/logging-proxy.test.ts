import { setImmediate } from 'node:timers/promises';
import { pgTransaction } from '@quorate/sql/pg';
import { expect, it } from 'vitest';

it.each([
  ['throws', (send: () => unknown) => send()],
  ['rejects', (send: () => unknown) => Promise.resolve().then(send)],
])('a proxy works although it %s when a method gets no statement', async (_, around) => {
  const logged: string[] = [];
  const client = { query: () => Promise.resolve({ rows: [], rowCount: 1 }) };
  const proxy = new Proxy(client, {
    get(target, name): unknown {
      const member: unknown = Reflect.get(target, name);
      if (typeof member !== 'function') return member;
      return (statement: string | { text: string }) =>
        around(() => {
          logged.push(typeof statement === 'string' ? statement : statement.text);
          return member.call(target, statement);
        });
    },
  });
  await pgTransaction(proxy as never).query('select 1');
  // An unhandled rejection would fail the run.
  await setImmediate();
  expect(logged).toEqual(['select 1']);
});
