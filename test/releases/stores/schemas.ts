// Other stores once more, together in one database and under the option `schema`.
import type { Dialect } from '@quorate/sql';
import type { Store } from '../store.js';
import { functionStores } from './function-sagas.js';
import { lockStores } from './locks.js';
import { outboxStores } from './outbox.js';
import { sagaStores } from './sagas.js';

function inSchema(dialect: Dialect, stems: readonly string[]): Store<unknown[]> {
  const all = [...outboxStores, ...sagaStores, ...functionStores, ...lockStores];
  const parts = stems.map((stem) => {
    const part = all.find(({ name }) => name === `${stem}-${dialect}`);
    if (part === undefined) throw new Error(`there is no store ${stem}-${dialect}`);
    return part;
  });
  return {
    name: `schema-${dialect}`,
    since: 3,
    serverTimes: true,
    goldenOnly: true,
    async write(site) {
      site.schema = 'billing';
      const notes = [];
      for (const part of parts) notes.push(await part.write(site));
      return notes;
    },
    async read(site, notes) {
      site.schema = 'billing';
      for (const [at, part] of parts.entries()) await part.read(site, notes[at] as never);
    },
  };
}

export const schemaStores: Store[] = [
  inSchema('postgres', ['queue', 'outbox', 'inbox', 'barrier', 'functions', 'locks']),
  inSchema('mysql', ['outbox', 'inbox', 'barrier', 'saga', 'locks']),
  inSchema('sqlite', ['outbox', 'inbox', 'barrier', 'saga']),
];
