import { pgChangesSource, pgTablesSource } from '@quorate/table-sync';
import { expect, it } from 'vitest';

it('a source of the log refuses an unknown option when it is made', () => {
  const log = { slot: 's', publication: 'p', connect: () => expect.unreachable() };
  expect(() => pgTablesSource({ ...log, table: ['item'] } as never)).toThrow('did you mean tables?');
  const one = { ...log, table: 'item', key: 'id', version: 'version' };
  expect(() => pgChangesSource({ ...one, timeout: 1 } as never)).toThrow('did you mean timeoutMs?');
});
