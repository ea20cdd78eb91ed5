import type { Dialect } from '@quorate/sql';
import { NOW_MS } from '@quorate/sql/internal';
import { SPARED_START } from '../state-text.js';

type Pieces = Readonly<Record<'now' | 'insert' | 'append' | 'spared' | 'lock', string>>;

/** The differences between the dialects. */
export const DIALECTS: Readonly<Record<'mysql' | 'sqlite', Pieces>> = {
  mysql: {
    now: NOW_MS.mysql,
    insert: 'insert ignore',
    append: 'concat(mail, ?)',
    spared: `concat('${SPARED_START}', substr(state, 2))`,
    // Rows that are locked are being written: never wait for them, or two transactions over several rows could deadlock.
    lock: 'for update skip locked',
  },
  sqlite: {
    now: NOW_MS.sqlite,
    insert: 'insert or ignore',
    append: 'mail || ?',
    spared: `'${SPARED_START}' || substr(state, 2)`,
    lock: '',
  },
};

/** The table, for an update by id. In a small one MySQL may go by `ended_ms` instead, and lock the gaps into which others insert. */
export function tableById({ dialect }: { readonly dialect: Dialect }): string {
  return dialect === 'mysql' ? 'saga_instance force index (primary)' : 'saga_instance';
}
